export function unpackKubernetes(): { path: string[]; networkPlugins: string };
