import { expect, test } from "vitest";
import { IgnorePatterns } from "../../../../src/domain/core.ts";

const left = (patterns: string, ...paths: string[]) => {
  const rules = new IgnorePatterns(patterns.split("\n"));
  return paths.filter((path) => !rules.ignores(path));
};

test.each([
  // Patterns begin at the top: only `**` looks into folders.
  [
    "node_modules",
    ["a", "node_modules", "node_modules/x/y", "sub/node_modules"],
    "a sub/node_modules",
  ],
  ["**/node_modules", ["node_modules/x", "a/b/node_modules/c/d", "node_modules2"], "node_modules2"],
  ["/temp?\n*/temp*", ["temp1", "temp", "a/temporary", "a/b/temp"], "temp a/b/temp"],
  ["*.md\n!README*.md\nREADME-secret.md", ["a.md", "README.md", "README-secret.md"], "README.md"],
  ["**\n!src\nsrc/*.log", ["x", "src/a/b", "src/a.log", "src/a/b.log"], "src/a/b src/a/b.log"],
  [
    "# comment\n #name\n\n ./dist/ \n! dist/keep",
    ["#name", "dist/a", "dist/keep/x"],
    "dist/keep/x",
  ],
  ["**/*.py[co]\n**/.git*", ["a.pyc", "x/y/a.pyo", "a.py", "x/.gitignore"], "a.py"],
  ["a/**\nb/**/c", ["a", "a/x/y", "b/c", "b/x/y/c", "b/x"], "a b/x"],
  [".\n/\n\\*x\n[a-c]1", ["*x", "yx", "b1", "d1"], "yx d1"],
])("%j leaves what docker leaves", (patterns, paths, expected) => {
  expect(left(patterns, ...paths).join(" ")).toBe(expected);
});
