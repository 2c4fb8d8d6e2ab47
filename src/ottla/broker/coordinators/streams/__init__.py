"""The effects of streams groups outside the group coordinator."""
