"""What the connector needs in the server in order to stream: its publications, and an unbroken history."""
