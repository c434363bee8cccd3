/** The exec driver without its optional capabilities, and with damaged files. */
import { describe } from "vitest";
import { CAPABILITIES } from "../../../src/runtime/exec/contract.ts";
import { describeDamage } from "./damage.ts";
import { describeCapabilities } from "./suite.ts";
import { EXEC, reference } from "./subjects.ts";

describe("exec, with an executable that offers nothing optional", () => {
  const traits = { capabilities: EXEC, hasAgent: false, hasFolders: true };
  describeCapabilities(reference(CAPABILITIES), traits);
});

describe("exec, with damaged files", () => {
  describeDamage(reference([]), { running: /^sandbox\.json/ });
});
