#ifndef CONTAINER_INIT_H
#define CONTAINER_INIT_H

#define INIT_NAME "docker-init"
void exec_init(int program, char **command, char **environment, int report);
int run_init(char **command);

#endif
