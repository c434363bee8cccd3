import { expect, test } from "vitest";
import { z } from "zod";
import { askMember } from "../../../../../src/daemon/control/rpc/member-request.ts";
import { AppError, errorText } from "../../../../../src/domain/index.ts";

test("an error names an unreachable member by its node id, not by its peer id", async () => {
  const cause = new Error("connect ECONNREFUSED 10.0.0.2:7331");
  const parts = {
    members: { peerOf: () => "12D3KooW" },
    transport: {
      request: () =>
        Promise.reject(
          new AppError("peer_unreachable", "peer 12D3KooW cannot be reached", { cause }),
        ),
    },
  } as never;
  const question = { protocol: "ask", question: {}, answer: z.unknown(), timeoutMs: 10 } as const;
  const error = await askMember(parts, "host-2", question).catch((thrown: unknown) => thrown);
  expect(error).toMatchObject({ code: "peer_unreachable" });
  expect(errorText(error)).toBe("host-2 cannot be reached: connect ECONNREFUSED 10.0.0.2:7331");
});
