/**
 * Stops a node from voting and from proposing changes while another daemon may run with its
 * identity, until a member has confirmed that there is none.
 */
import { AppError } from "../domain/index.ts";
import type { IdentityProof } from "./members/welcome.ts";
import type { OpenedRegisters } from "./registers/registers.ts";

const WHY = "another daemon may run with this node's identity, and no member has confirmed yet";

export interface HeldRegisters {
  readonly registers: OpenedRegisters;
  readonly identity: IdentityProof;
  /**
   * Suspends voting while the identity is unverified. Call this once that is known, before the
   * registers start.
   */
  readonly hold: () => void;
}

export function heldUntilProven(opened: OpenedRegisters, identity: IdentityProof): HeldRegisters {
  let release: () => void = () => undefined;
  return {
    identity: {
      isProven: () => identity.isProven(),
      async prove() {
        try {
          await identity.prove();
        } finally {
          if (identity.isProven()) release();
        }
      },
    },
    hold() {
      if (!identity.isProven()) release = opened.gate.hold(WHY);
    },
    registers: {
      gate: opened.gate,
      restored: opened.restored,
      async update(kind, id, change, options) {
        if (!identity.isProven()) throw new AppError("no_quorum", WHY);
        return opened.update(kind, id, change, options);
      },
      read: (kind, id, options) => opened.read(kind, id, options),
      status: () => opened.status(),
      counts: () => opened.counts(),
      isSettled: (kind, id, version) => opened.isSettled(kind, id, version),
      purge: (tombstones, times) => opened.purge(tombstones, times),
      start: () => opened.start(),
      stop: () => opened.stop(),
    },
  };
}
