"""From a SELECT to a streams topology, with a module for each relational operator."""
