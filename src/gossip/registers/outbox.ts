/**
 * Sends operations to one voter. Operations that arrive while messages are in progress share the
 * next one. Under load this gives few, larger messages and one flush of the voter's disk for many
 * operations, while a single operation is sent at once. The queue is limited, because it would only
 * grow if the voter is down. The oldest operation is dropped, as its update gives up first.
 */
import { AppError, type VoterConfig } from "../../domain/index.ts";
import type { WireOperation, WireResult } from "./messages.ts";

/** A voter's result, with the voters that it must not count together with yet (see together.ts). */
export type VotedResult = WireResult & { readonly unmet?: readonly string[] };

interface PendingOperation {
  readonly voters: VoterConfig;
  readonly operation: WireOperation;
  readonly resolve: (result: VotedResult | undefined) => void;
  readonly reject: (error: unknown) => void;
}

type Send = (
  voters: VoterConfig,
  operations: readonly WireOperation[],
) => Promise<readonly VotedResult[] | undefined>;

/**
 * Number of messages in progress, so that a lost message does not delay the others until its
 * timeout.
 */
const MESSAGES_AT_ONCE = 4;
const OPERATIONS_A_MESSAGE = 500;
/** Twenty full messages, more than any responsive voter leaves waiting. */
const MAX_WAITING_OPERATIONS = 10_000;

export class Outbox {
  readonly #send: Send;
  #waiting: PendingOperation[] = [];
  #underWay = 0;
  #scheduled = false;

  /**
   * @param send resolves with one result per operation, or undefined if the voter does not serve
   * them
   */
  constructor(send: Send) {
    this.#send = send;
  }

  /**
   * @throws errors of `send`; AppError peer_unreachable after `close`, or when too many operations
   * wait
   */
  request(voters: VoterConfig, operation: WireOperation): Promise<VotedResult | undefined> {
    return new Promise((resolve, reject) => {
      this.#waiting.push({ voters, operation, resolve, reject });
      if (this.#waiting.length > MAX_WAITING_OPERATIONS) this.#waiting.shift()?.reject(tooMany());
      if (this.#scheduled) return;
      this.#scheduled = true;
      // Groups operations of the same moment.
      void Promise.resolve().then(() => {
        this.#scheduled = false;
        this.#pump();
      });
    });
  }

  close(): void {
    const reason = new AppError("peer_unreachable", "this node is stopping");
    for (const { reject } of this.#waiting.splice(0)) reject(reason);
  }

  #pump(): void {
    while (this.#underWay < MESSAGES_AT_ONCE && this.#waiting.length > 0) {
      const { voters } = this.#waiting[0] as PendingOperation;
      const isTogether = (operation: PendingOperation) => operation.voters.number === voters.number;
      const message = this.#waiting.filter(isTogether).slice(0, OPERATIONS_A_MESSAGE);
      const chosen = new Set(message);
      this.#waiting = this.#waiting.filter((operation) => !chosen.has(operation));
      this.#underWay++;
      void this.#deliver(voters, message).finally(() => {
        this.#underWay--;
        this.#pump();
      });
    }
  }

  async #deliver(voters: VoterConfig, message: readonly PendingOperation[]): Promise<void> {
    try {
      const results = await this.#send(
        voters,
        message.map(({ operation }) => operation),
      );
      message.forEach(({ resolve }, index) => resolve(results?.[index]));
    } catch (error) {
      for (const { reject } of message) reject(error);
    }
  }
}

const tooMany = (): AppError =>
  new AppError(
    "peer_unreachable",
    `the voter is too slow: more than ${MAX_WAITING_OPERATIONS} operations wait for it`,
  );
