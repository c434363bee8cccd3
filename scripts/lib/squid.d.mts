export function unpackSquid(): string;
