"""Commands and steps whose files a caller of the API uploads. They never read a project."""
