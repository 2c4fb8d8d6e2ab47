"""`ottla work`: loads a handler, decodes its jobs, and runs it in threads, processes or asyncio."""
