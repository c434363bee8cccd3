/** Checks the rules of CONTRIBUTING.md that no linter knows. */
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { RELEASES } from "../../scripts/lib/released.mjs";

const root = join(import.meta.dirname, "../..");
const tracked = execFileSync("git", ["ls-files", "-co", "--exclude-standard"], { cwd: root })
  .toString()
  .split("\n")
  .filter((path) => path !== "")
  .sort();
const sources = tracked.filter((path) => /^src\/.*\.ts$/.test(path));
const text = (path: string) => readFileSync(join(root, path), "utf8");

describe("every source file", () => {
  test.each(sources)("%s has one thing's name, and no default export or marker", (path) => {
    const name = path.split("/").at(-1) ?? "";
    expect(name).toMatch(/^[a-z0-9-]+\.ts$/);
    expect(name).not.toMatch(/^(utils?|helpers?|common|manager|misc)\.ts$/);
    expect(text(path)).not.toMatch(/^export default/m);
    expect(text(path)).not.toMatch(/\b(FIXME|TODO|XXX)\b/);
    expect(text(path)).not.toMatch(/^\s*(export )?(const )?(enum|namespace) \w/m);
  });
});

describe("the repository", () => {
  const written = tracked.filter(
    (path) => /\.(ts|mjs|md)$/.test(path) && path !== "test/unit/tidy.test.ts",
  );
  test("states each rule itself, and cites no document that is not here", () => {
    const cites =
      /\b(spec|design|conventions)(ification)? ?§|\b(spec|design)\.md|\brows? \d|predecessor/i;
    expect(written.filter((path) => cites.test(text(path)))).toEqual([]);
  });
  test("keeps each file of the domain and the daemon in a folder that names its job", () => {
    const loose = /^src\/(domain|daemon|daemon\/(cli|http|runtime))\/[^/]+$/;
    expect(sources.filter((path) => loose.test(path))).toEqual([
      "src/daemon/cli/run.ts",
      "src/daemon/main.ts",
      "src/daemon/runtime/drivers.ts",
      "src/domain/core.ts",
      "src/domain/index.ts",
    ]);
  });
  test("keeps each unit test in the folder of the source that it tests", () => {
    const folders = tracked.flatMap((path) => /^test\/unit\/(.+)\/[^/]+$/.exec(path)?.[1] ?? []);
    const unknown = folders.filter((folder) => !existsSync(join(root, "src", folder)));
    expect([...new Set(unknown)]).toEqual(["docs"]);
  });
  test("contains no large file", () => {
    const large = tracked.filter((path) => {
      // Images, and files generated from the whole API.
      const isLarge = path.startsWith("docs/images/") || /(^open|\/)api\.json$/.test(path);
      const isReleasedData = /^test\/fixtures\/released\/\w+\/[\w.]+\.zst$/.test(path);
      if (isReleasedData || path === "package-lock.json") return false;
      return statSync(join(root, path)).size > (isLarge ? 900_000 : 200_000);
    });
    expect(large).toEqual([]);
  });
  // Most of it is the memory of guests, which shows that they survive an upgrade.
  test.each(RELEASES)("contains less than 15 MB of fixtures of release %s", (release) => {
    const files = tracked.filter((path) => path.startsWith(`test/fixtures/released/${release}/`));
    const bytes = files.reduce((sum, path) => sum + statSync(join(root, path)).size, 0);
    expect(files).not.toEqual([]);
    expect(bytes).toBeLessThan(15_000_000);
  });
  test("contains no path of the machine it was written on", () => {
    const own = ["/work/", "/root/"].map((start) => `${start}main`);
    const marked = tracked.filter(
      (path) => path !== "package-lock.json" && own.some((start) => text(path).includes(start)),
    );
    expect(marked).toEqual([]);
  });
  test("has a changelog of its version, with the headings of Keep a Changelog", () => {
    const changelog = text("CHANGELOG.md");
    const { version } = JSON.parse(text("package.json")) as { version: string };
    expect(changelog).toContain(`\n## ${version} `);
    const headings = [...changelog.matchAll(/^### (.*)$/gm)].map((match) => match[1]);
    const known = ["Added", "Changed", "Deprecated", "Removed", "Fixed", "Security"];
    expect(headings.filter((heading) => !known.includes(heading ?? ""))).toEqual([]);
  });
  test("has a lock file without download addresses", () => {
    expect(text("package-lock.json")).not.toContain('"resolved"');
  });
});
