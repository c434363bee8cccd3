/** Webhooks as a project sees them: its own, by their bare names. */
import { ownReference, splitName, type WebhookService } from "../../../domain/index.ts";

export function projectWebhooks(webhooks: WebhookService, project: string): WebhookService {
  const own = (name: string): string => ownReference(project, name);
  const bare = <T extends { name: string }>(webhook: T): T => ({
    ...webhook,
    name: splitName(webhook.name).name,
  });
  return {
    async list() {
      const list = await webhooks.list(project);
      return { ...list, items: list.items.map(bare) };
    },
    listE2b: () => webhooks.listE2b(project).map(bare),
    info: async (name) => bare(await webhooks.info(own(name))),
    create: async (request, context) => bare(await webhooks.create(request, context)),
    change: async (name, request) => bare(await webhooks.change(own(name), request)),
    remove: (name) => webhooks.remove(own(name)),
    test: (name) => webhooks.test(own(name)),
  };
}
