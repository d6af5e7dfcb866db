"""What all of the allocator's routes share.

bodies     reads requests and writes answers
document   builds the OpenAPI document from msgspec's types
guards     decides who may call
"""
