"""What the papers plan for a fleet of devices, and what the fleet then achieves."""
