"""How an answer is laid out: sections and tables, and their rendering for a terminal, HTML, Markdown and LaTeX."""
