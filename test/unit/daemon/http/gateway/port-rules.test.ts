import { expect, test } from "vitest";
import { createGuessLimit } from "../../../../../src/daemon/http/kit/callers.ts";
import type { Admitted } from "../../../../../src/daemon/http/gateway/admission.ts";
import { admitToPorts } from "../../../../../src/daemon/http/gateway/port-rules.ts";
import { LIMITS, type Caller, type SandboxInfo } from "../../../../../src/domain/index.ts";
import { createRevocations } from "../../../../../src/daemon/http/kit/revocations.ts";
import { realClock } from "../../../../support/real-clock.ts";

const sandbox = { sandbox_id: "one", token_id: "t1" } as unknown as SandboxInfo;
const open = { ...sandbox, public_ports: true };
const by = (caller: Caller, from = "10.0.0.1"): Admitted => ({ caller, from, header: "" });
const nobody = by({ actor: "anonymous", role: "read" });

function rules() {
  let now = 0;
  const recipient = { actor: "token:a", token_id: "t1" };
  const deps = {
    guests: { heldTokens: () => [{ envd: "e", traffic: "right", recipient }] },
    guesses: createGuessLimit({ monotonic: () => now }),
    revocations: createRevocations({ tokens: [] }, realClock),
  };
  const send = async (one: SandboxInfo, admitted: Admitted, trafficToken: string | undefined) => {
    try {
      admitToPorts(deps, one, { ...admitted, trafficToken });
      return "allowed";
    } catch (error) {
      return (error as { code: string }).code;
    }
  };
  return { ask: send, pass: (ms: number) => (now += ms) };
}

test("ports are for those who may work in the sandbox, and for holders of its token", async () => {
  const { ask: send } = rules();
  const owner = by({ actor: "token:a", role: "use", token_id: "t1" });
  const other = by({ actor: "token:b", role: "use", token_id: "t2" });
  expect(await send(sandbox, nobody, undefined)).toBe("forbidden");
  expect(await send(open, nobody, undefined)).toBe("allowed");
  expect(await send(sandbox, owner, undefined)).toBe("allowed");
  expect(await send(sandbox, other, undefined)).toBe("forbidden");
  expect(await send(sandbox, other, "right")).toBe("allowed");
  // Without any token in use, callers have every role.
  expect(await send(sandbox, by({ actor: "anonymous", role: "admin" }), "wrong")).toBe("allowed");
});

test("an address that guesses has to wait, but neither the right token nor another address", async () => {
  const { ask: send, pass } = rules();
  for (let n = 0; n < LIMITS.wrongTokensPerMinute; n++) {
    expect(await send(sandbox, nobody, `wrong ${n}`)).toBe("forbidden");
  }
  expect(await send(sandbox, nobody, "another")).toBe("too_many_requests");
  expect(await send(sandbox, nobody, "right")).toBe("allowed");
  expect(await send(sandbox, by(nobody.caller, "10.0.0.2"), "another")).toBe("forbidden");
  pass(60_001);
  expect(await send(sandbox, nobody, "another")).toBe("forbidden");
});
