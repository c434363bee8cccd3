#ifndef REAPER_H
#define REAPER_H

void prepare_reapers(int count, char **words);
int needs_reaper(int flags);
int fork_below_reaper(void);
int read_outer_pid(void);
void note_reaper_exit(int pid);
void read_reaper_reports(void (*note_exit)(int pid, int status));

#endif
