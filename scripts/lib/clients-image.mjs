// The HTTPS clients of Debian 13: curl, git, apt, Node.js, Python 3.13, and Go's in rclone.
import { assembleDebianImage } from "./debian-image.mjs";

const PACKAGES = "ca-certificates curl git nodejs python3-requests python3-grpcio rclone";

export const assembleClientsImage = () =>
  assembleDebianImage("clients", PACKAGES.split(" "), "true", "trixie");
