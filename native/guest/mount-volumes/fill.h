/* The arguments are descriptors of folders. Each function may change the working directory. */

/* Reports whether a folder has nothing but lost+found: 1, 0, or -1 with `errno`. */
int is_empty(int folder);
/* Removes all that a folder has. Returns 0, or another number with `errno`. */
int empty_folder(int folder);
/* Completes or discards an interrupted copy. Returns 0, or another number with `errno`. */
int recover_fill(int volume);
/* Copies a folder into an empty volume, entirely or not at all. Returns as `recover_fill`. */
int fill(int volume, int source);
