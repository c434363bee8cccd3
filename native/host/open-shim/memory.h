/* Remembers which file has the guest's memory. */
__attribute__((visibility("hidden"))) void note_memory_file(int fd);
