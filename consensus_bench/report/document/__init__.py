"""The blocks of a document, the wording of a topic, and the renderers. Nothing here reads a run."""
