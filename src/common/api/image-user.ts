/** The response of `GET /shoal/stacks/NAME/image/user`: the IDs with which a container's process would run. */
export interface ImageUserJson {
  readonly Uid: number
  readonly Gid: number
  /** With `Gid`. */
  readonly Groups: readonly number[]
}
