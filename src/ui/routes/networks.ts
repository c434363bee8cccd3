/** Pages and forms about private networks. */
import type { Hono } from "hono";
import { type NetworkMember, createNetworkSchema, networkKey } from "../../domain/index.ts";
import { commandLines } from "../models/command-lines.ts";
import {
  MEMBER_COLUMNS,
  NETWORK_COLUMNS,
  networkPage,
  networkPath,
  networksPage,
} from "../pages/networks.ts";
import { act, showConfirmation, withNotice } from "./actions.ts";
import { pagePath } from "./addresses.ts";
import type { Ui, UiEnv } from "./context.ts";
import { registerForm } from "./forms.ts";
import { createSubmissions } from "./submissions.ts";
import { takeListPage } from "../models/paging.ts";

const LIST = "/ui/networks";
const CONNECTED = "This includes the networks that its sandboxes connect it to.";
const ACTIONS = {
  pause: {
    verb: "Pause",
    effects: [
      "Its sandboxes are saved with their connections.",
      "A limit on the time paused, of a sandbox or its project, deletes them later.",
      CONNECTED,
    ],
  },
  resume: {
    verb: "Resume",
    effects: ["Its paused sandboxes continue, and their timeouts start again.", CONNECTED],
  },
  fork: {
    verb: "Fork",
    effects: [
      "Its running sandboxes are copied into a new network with the same names and addresses.",
      CONNECTED,
    ],
  },
  delete: { verb: "Delete", effects: ["Its name and addresses become free."] },
};

const memberFields = (member: NetworkMember) => [
  member.name,
  member.sandbox_id,
  member.address,
  ...member.aliases,
];

export function registerNetworks(app: Hono<UiEnv>, ui: Ui): void {
  const { services, clock } = ui;
  const submissions = createSubmissions<string>();

  app.get("/networks", (c) =>
    ui.show(c, {
      title: "Networks",
      tone: "idle",
      section: "networks",
      path: pagePath(c),
      jsonUrl: "/v1/networks",
      command: commandLines.of("network", "list"),
      body: networksPage(
        takeListPage(
          services.networks.list(),
          pagePath(c),
          (network) => [
            networkKey(network),
            network.subnet,
            ...network.members.flatMap(memberFields),
          ],
          { columns: NETWORK_COLUMNS },
        ),
        clock.now(),
      ),
    }),
  );

  app.get("/networks/:name", async (c) => {
    const network = await services.networks.get(c.req.param("name"));
    const key = networkKey(network);
    const jsonUrl = `/v1/networks/${encodeURIComponent(key)}`;
    return ui.show(c, {
      title: `Network ${key}`,
      tone: "idle",
      section: "networks",
      path: pagePath(c),
      jsonUrl,
      command: commandLines.of("network", "info", key),
      body: networkPage(
        network,
        takeListPage(network.members, pagePath(c), memberFields, { columns: MEMBER_COLUMNS }),
        clock.now(),
      ),
    });
  });

  registerForm(app, ui, {
    path: "/new-network",
    section: "networks",
    schema: createNetworkSchema,
    describe: () => ({
      title: "New network",
      lead: "Nothing outside of a network reaches its addresses.",
      back: { href: LIST, text: "Networks" },
      verb: "Create network",
      command: "network create",
      inputs: [
        {
          name: "name",
          label: "Name",
          hint: "Letters, digits, dots, dashes and underscores",
          required: true,
          flag: "",
        },
        {
          name: "subnet",
          label: "Addresses",
          hint: "Default: a free /24 of 10.88.0.0/13",
          flag: "--subnet",
        },
        {
          name: "internal",
          label: "Internal",
          hint: "Its sandboxes reach nothing outside of it",
          kind: "checkbox",
          flag: "--internal",
        },
      ],
    }),
    async submit(request, context, c) {
      c.set("subject", request.name);
      await services.networks.create(request, context);
      return withNotice(LIST, "network-create");
    },
  });

  for (const action of Object.keys(ACTIONS) as (keyof typeof ACTIONS)[]) {
    const { verb, effects } = ACTIONS[action];
    app.get(`/networks/:name/${action}`, async (c) => {
      const network = await services.networks.get(c.req.param("name"));
      const key = networkKey(network);
      return showConfirmation(ui, c, "networks", {
        title: `${verb} network ${key}?`,
        effects,
        action: networkPath(network, action),
        verb,
        kind: action === "delete" ? "danger" : "primary",
        command: commandLines.of("network", action, key),
        back: LIST,
      });
    });
    app.post(`/networks/:name/${action}`, (c) =>
      act(c, submissions, async (_form, context) => {
        const name = c.req.param("name");
        await (action === "fork"
          ? services.networks.fork(name, 1, context)
          : services.networks[action](name, context));
        return withNotice(LIST, `network-${action}`);
      }),
    );
  }
}
