import { APART_PACKAGES } from "./bundle.mjs";

/**
 * Gives package.json as it is published: with the packages that are not bundled into dist/, and
 * without what only a clone can use. Others would be installed in vain.
 */
export function publishedManifest(text) {
  const {
    dependencies,
    bundleDependencies,
    devDependencies,
    overrides,
    allowScripts,
    scripts,
    ...manifest
  } = JSON.parse(text);
  const needed = Object.entries(dependencies).filter(([name]) => APART_PACKAGES.includes(name));
  return `${JSON.stringify({ ...manifest, dependencies: Object.fromEntries(needed) }, null, 2)}\n`;
}
