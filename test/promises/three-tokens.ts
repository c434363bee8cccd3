/** Secrets of the access tokens in the cluster of f9e846cc, and in its backup. Test values. */
export const THREE_TOKENS = {
  admin: "tct_14e36cbdca57dd1a3a29219ac9890ff408620be9",
  read: "tct_cffaaa766ca69ea9388a6b143bc5a1ab2d654a87",
  revoked: "tct_e9c168145355e1b62177baeed1c2463e50bf1901",
};

/** Secrets of the access tokens in the cluster of 799d1cc9. Test values. */
export const PROJECT_TOKENS = {
  ops: "tct_ca2b386354b3a908513eee4d2dcfc2e982920763",
  acmeCi: "tct_8cae059fe76a9af7987b20fe9259f41e30dd2227",
  acmeSdk: "tct_97b231a361f9f97936c2e9aa5786670a3d1e2e59",
  zetaCi: "tct_14bc1e7611ed15e379776c287321bc09ce8a33bc",
  revoked: "tct_65f2e051b60b1596338759b4dfd1b76fc093ebb1",
};
