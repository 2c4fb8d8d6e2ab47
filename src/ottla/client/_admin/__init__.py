"""The admin client, with a module for each kind of resource."""
