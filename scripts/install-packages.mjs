// Installs missing npm packages, for the commands that need nothing else of the setup.
import { installMissingPackages } from "./setup/npm-packages.mjs";

installMissingPackages();
