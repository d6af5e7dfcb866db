"""What a node keeps on disk: blocks, the write-ahead log, blobs, the archive and the journal."""
