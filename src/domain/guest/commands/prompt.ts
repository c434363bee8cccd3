/** Recognises commands that only wait for somebody to type, and exit at once without a terminal. */

const PROMPTS = /^(?:.*\/)?(?:(?:ba|da|z|a)?sh|python[\d.]*|node|irb|php|julia|R)$/;
const PROMPT_OPTIONS = ["-i", "-l", "--login", "-a"];
/** Wrappers that execute the program in their arguments. */
const STARTERS = /^(?:.*\/)?(?:docker-entrypoint\.sh|tini|dumb-init)$/;

/** @param argv a program and its arguments */
export function isPrompt(argv: readonly string[]): boolean {
  const [first = "", ...others] = argv;
  if (STARTERS.test(first)) {
    const program = others.findIndex((word) => !word.startsWith("-"));
    return program >= 0 && isPrompt(others.slice(program));
  }
  return PROMPTS.test(first) && others.every((word) => PROMPT_OPTIONS.includes(word));
}
