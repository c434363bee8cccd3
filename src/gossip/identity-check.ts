/**
 * Stops a node from voting and from proposing changes while another daemon may run with its
 * identity, until a member has confirmed that there is none.
 */
import { AppError } from "../domain/index.ts";
import type { IdentityCheck } from "./members/welcome.ts";
import type { OpenedRegisters } from "./registers/registers.ts";

const WHY = "another daemon may run with this node's identity, and no member has confirmed yet";

export interface GuardedRegisters {
  readonly registers: OpenedRegisters;
  readonly identity: IdentityCheck;
  /**
   * Suspends voting while the identity is unverified. Call this once that is known, before the
   * registers start.
   */
  readonly suspend: () => void;
}

export function suspendUntilVerified(
  opened: OpenedRegisters,
  identity: IdentityCheck,
): GuardedRegisters {
  let release: () => void = () => undefined;
  return {
    identity: {
      isVerified: () => identity.isVerified(),
      async markVerified() {
        try {
          await identity.markVerified();
        } finally {
          if (identity.isVerified()) release();
        }
      },
    },
    suspend() {
      if (!identity.isVerified()) release = opened.gate.close();
    },
    registers: {
      gate: opened.gate,
      restored: opened.restored,
      async update(kind, id, change, options) {
        if (!identity.isVerified()) throw new AppError("no_quorum", WHY);
        return opened.update(kind, id, change, options);
      },
      read: (kind, id, options) => opened.read(kind, id, options),
      status: () => opened.status(),
      counts: () => opened.counts(),
      isSettled: (kind, id, version) => opened.isSettled(kind, id, version),
      listCopiedDeletions: (ageMs) => opened.listCopiedDeletions(ageMs),
      purge: (tombstones, times) => opened.purge(tombstones, times),
      start: () => opened.start(),
      stop: () => opened.stop(),
    },
  };
}
