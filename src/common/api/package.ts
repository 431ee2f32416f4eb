/** A Debian package of Shoal that was uploaded to a node, for `shoal swarm upgrade --package`. */
export interface PackageJson {
  /** "sha256:HEX". */
  readonly Digest: string
  /** As `shoal version` prints it. */
  readonly Version: string
  /** Debian's name, such as amd64. */
  readonly Architecture: string
  /** In bytes. */
  readonly Size: number
}
