/* Replaces sscanf, whose code for floating point would be a tenth of the agent. */
#ifndef WORDS_H
#define WORDS_H

#include <string.h>

#define BLANKS " \t\r\n"

/* Returns the line from its word with this index on, or the line's end if it has fewer words. */
static inline char *find_word(char *line, int index) {
  for (; index > 0; index--) line += strcspn(line, BLANKS), line += strspn(line, BLANKS);
  return line;
}

#endif
