import { expect, it } from "vitest";
import { WEAK_CONFINEMENT, outdatedGuestsFinding } from "../../../../src/domain/index.ts";

it.each([
  [WEAK_CONFINEMENT, true, true],
  [WEAK_CONFINEMENT, false, false],
  ["libslirp", true, false],
])("with %s and an open API (%s), doctor asks for a token: %s", (replaced, isApiOpen, asks) => {
  const { detail, fix } = outdatedGuestsFinding([{ id: "box", replaced: [replaced] }], isApiOpen);
  expect([detail.includes("needs no token"), fix?.includes("api_token_file")]).toEqual([
    asks,
    asks,
  ]);
});
