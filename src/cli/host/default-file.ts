/** The daemon's configuration file, unless `--config` names another. */
export const DEFAULT_FILE = "/etc/templatecenter/config.toml";
