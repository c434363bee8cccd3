/** Pages about private networks. */
import type { Hono } from "hono";
import { type NetworkMember, networkKey } from "../../domain/index.ts";
import { NETWORK } from "../actions/networks.ts";
import { commandLines } from "../models/command-lines.ts";
import { takeListPage } from "../models/paging.ts";
import { MEMBER_COLUMNS, NETWORK_COLUMNS, networkPage, networksPage } from "../pages/networks.ts";
import { pagePath } from "./addresses.ts";
import type { Ui, UiEnv } from "./context.ts";

const memberFields = (member: NetworkMember) => [
  member.name,
  member.sandbox_id,
  member.address,
  ...member.aliases,
];

export function registerNetworks(app: Hono<UiEnv>, ui: Ui): void {
  app.get("/networks", (c) =>
    ui.show(c, {
      title: "Networks",
      tone: "idle",
      section: "networks",
      jsonUrl: "/v1/networks",
      command: commandLines.of("network", "list"),
      body: networksPage(
        takeListPage(
          c.get("visitor").services.networks.list(),
          pagePath(c),
          (network) => [
            networkKey(network),
            network.subnet,
            ...network.members.flatMap(memberFields),
          ],
          { columns: NETWORK_COLUMNS },
        ),
        c.get("visitor"),
      ),
    }),
  );

  app.get("/networks/:name", async (c) => {
    const network = await NETWORK.find(c.get("visitor"), c.req.param("name"), {});
    const key = networkKey(network.record);
    const jsonUrl = `/v1/networks/${encodeURIComponent(key)}`;
    return ui.show(c, {
      title: `Network ${key}`,
      tone: "idle",
      section: "networks",
      jsonUrl,
      command: commandLines.of("network", "info", key),
      body: networkPage(
        network,
        takeListPage(network.members, pagePath(c), memberFields, { columns: MEMBER_COLUMNS }),
        c.get("visitor"),
      ),
    });
  });
}
