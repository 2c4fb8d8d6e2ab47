"""The consumer: subscription, positions, fetching and decoding."""
