"""What Linux tells a process about its surroundings, such as a container. Other systems tell nothing."""
