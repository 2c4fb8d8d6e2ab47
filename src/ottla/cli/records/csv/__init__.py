"""`ottla produce -f csv`: ``layout`` and ``rows`` split the text, ``cells`` and ``records`` convert the rows."""
