/** The networks of the catalog, in the forms in which sandboxes look them up. */
import {
  MAX_SANDBOX_NETWORKS,
  type NetworkMember,
  type NetworkRecord,
  type SandboxInfo,
} from "../../../domain/index.ts";

export interface Membership {
  readonly network: NetworkRecord;
  readonly member: NetworkMember;
}

const toPosition = ({ member }: Membership): number => member.interface ?? MAX_SANDBOX_NETWORKS + 1;

export class NetworkIndex {
  readonly #byKey = new Map<string, NetworkRecord>();
  /** By the sandbox's id, and then by the network's key. */
  readonly #memberships = new Map<string, Map<string, Membership>>();

  /** @returns the ids of the earlier and the present members */
  set(key: string, network: NetworkRecord | undefined): string[] {
    const before = this.#byKey.get(key);
    this.#byKey.delete(key);
    for (const { sandbox_id } of before?.members ?? []) {
      const own = this.#memberships.get(sandbox_id);
      if (own?.delete(key) === true && own.size === 0) this.#memberships.delete(sandbox_id);
    }
    if (network !== undefined) {
      this.#byKey.set(key, network);
      for (const member of network.members) {
        const own = this.#memberships.get(member.sandbox_id) ?? new Map<string, Membership>();
        this.#memberships.set(member.sandbox_id, own.set(key, { network, member }));
      }
    }
    return [
      ...new Set(
        [before, network].flatMap(
          (network) => network?.members.map(({ sandbox_id }) => sandbox_id) ?? [],
        ),
      ),
    ];
  }

  get = (key: string): NetworkRecord | undefined => this.#byKey.get(key);

  /** Also those of an earlier sandbox with this id. */
  listById = (sandboxId: string): Membership[] => [
    ...(this.#memberships.get(sandboxId)?.values() ?? []),
  ];

  /** A copy of the sandbox that a takeover has left behind is no member. eth0 comes first. */
  list = ({ sandbox_id, created_at, project, move_count = 0 }: SandboxInfo): Membership[] =>
    this.listById(sandbox_id)
      .filter(
        ({ network, member }) =>
          network.project === project &&
          member.created_at === created_at &&
          (member.move_count ?? 0) <= move_count,
      )
      .sort((a, b) => toPosition(a) - toPosition(b));
}
