#ifndef ROOT_H
#define ROOT_H

void prepare_root(const char *folder, const char *drive);
int enter_root(void);
int try_root(void);

#endif
