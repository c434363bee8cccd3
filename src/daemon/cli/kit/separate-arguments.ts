/** Options of `sandbox exec` and of the program that take a value. */
const WITH_VALUE = new Set([
  ...["-u", "--user", "-e", "--env", "--env-file", "-w", "--workdir"],
  ...["--data-dir", "--server", "--token", "--token-file"],
]);

/**
 * Puts `--` before the command of `sandbox exec SANDBOX COMMAND`, so that the command's own options
 * are not taken for ours. Other command lines are returned as they are.
 */
export function separateArguments(argv: readonly string[]): string[] {
  const group = argv.indexOf("sandbox");
  const all = [...argv];
  if (group < 0 || argv[group + 1] !== "exec") return all;
  for (let at = group + 2; at < all.length; at++) {
    const word = all[at] ?? "";
    if (word === "--") return all;
    if (WITH_VALUE.has(word)) at++;
    else if (!word.startsWith("-")) {
      // The sandbox. What follows is the command.
      if (all[at + 1] !== "--") all.splice(at + 1, 0, "--");
      return all;
    }
  }
  return all;
}
