/* Each function returns 0 if a mount at the path takes nothing from the guest's running programs.
 * Otherwise `errno` is EBUSY. */
int check_unvisited(char *path);
int check_unchanged(char *path);
int check_unused(char *path);
