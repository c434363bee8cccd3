export function listProjectFiles(root: string): string[];
