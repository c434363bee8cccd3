/** Records of private networks, and a service that only has them. */
import {
  AppError,
  type NetworkRecord,
  type NetworkService,
  networkKey,
} from "../../src/domain/index.ts";

export const networkRecord = (name: string, more: Partial<NetworkRecord> = {}): NetworkRecord => ({
  network_id: `net-${Buffer.from(name.padEnd(12)).toString("hex").slice(0, 24)}`,
  name,
  subnet: "10.88.0.0/24",
  internal: false,
  labels: {},
  members: [],
  created_at: "2026-01-02T03:04:05.000Z",
  created_by: "socket",
  ...more,
});

export function fakeNetworks(all = [networkRecord("shop")]): NetworkService {
  const get = async (key: string) => {
    const found = all.find((one) => networkKey(one) === key);
    if (found === undefined) throw new AppError("network_not_found");
    return found;
  };
  const change = (key: string) => get(key).then(() => undefined);
  return {
    list: () => all,
    get,
    create: async ({ name }) => networkRecord(name),
    delete: change,
    pause: change,
    resume: change,
    fork: async (key) => [await get(key)],
    join: (_sandbox, key) => get(key),
    leave: (_sandbox, key) => change(key),
  };
}
