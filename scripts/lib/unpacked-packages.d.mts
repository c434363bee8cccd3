export function unpackPackages(
  packages: readonly string[],
  options?: {
    architecture?: string;
    suite?: string;
    withDependencies?: boolean;
    keepsArchives?: boolean;
  },
): string;
