"""What all clients share: connections, metadata, coordinator lookup and retries."""
