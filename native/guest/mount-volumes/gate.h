/* As in mount-gate.ts. */
#define GATE "/dev/.await-mounts"

int pass_gate(char **words);
