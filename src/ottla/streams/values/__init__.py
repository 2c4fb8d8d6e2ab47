"""How values are written to stores and repartition topics, so that they come back as they went in."""
