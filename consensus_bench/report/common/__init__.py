"""What all reports share. Each package imports only from those after it: setup/, outcomes/, pages/ and drawing/.

The modules at this level format names, numbers and notes, and import none of these packages.
"""
