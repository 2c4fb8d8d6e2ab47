"""The routes of the REST proxy. Each module has the ``Endpoint``s of one subject, and ``table`` lists the modules."""
