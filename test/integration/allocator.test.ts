/** Memory that the daemon has freed returns to the host. */
import { execa } from "execa";
import { expect, it } from "vitest";
import { compileProgram } from "../../scripts/lib/program.mjs";

it("returns a large buffer at once, and the pages between used blocks with the next trim", async () => {
  const program = await compileProgram("test/support/free-memory-program.ts");
  const { stdout } = await execa(process.execPath, [program]);
  const keptMib = JSON.parse(stdout) as { atEnd: number; between: number };
  expect(keptMib.atEnd).toBeLessThan(10);
  expect(keptMib.between).toBeLessThan(10);
});
