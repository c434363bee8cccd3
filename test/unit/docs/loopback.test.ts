/** The commands that the documentation shows for one host open no port to the network. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";

const root = join(import.meta.dirname, "../../..");

/** Commands that start a daemon, with their continued lines. */
const daemonsIn = (file: string): string[] =>
  [...readFileSync(join(root, file), "utf8").matchAll(/```(?:sh|console)\n([\s\S]*?)```/g)]
    .flatMap(([, code = ""]) => code.replaceAll(/\\\n\s*/g, "").split("\n"))
    .map((line) => line.replace(/#.*/, ""))
    .filter((line) =>
      /^\$? *(templatecenter( --data-dir \S+)? daemon(?! stop)|npm start)\b/.test(line),
    );

// The README's daemon has no cluster, and so does not listen for members.
test("the daemons in the tutorial listen on loopback only", () => {
  const daemons = daemonsIn("docs/start/tutorial.md");
  expect(daemons).toHaveLength(2);
  for (const command of daemons) {
    expect(command).toMatch(/--p2p-listen \/ip4\/127\.0\.0\.1\/tcp\/\d+/);
    expect(command).not.toMatch(/--listen (?!127\.0\.0\.1:)/);
  }
});
