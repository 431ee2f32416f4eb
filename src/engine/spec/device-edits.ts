/** What requested devices add to the OCI spec. Pure. */
import { posix } from 'node:path'
import type { CdiHook } from './cdi-spec.js'
import type { OciMount } from './mounts.js'
import type { ResolvedUser } from './user.js'

/** A device node or FIFO that is made in the container. */
export interface DeviceNode {
  readonly path: string
  readonly type: 'c' | 'b' | 'p'
  readonly major: number
  readonly minor: number
  readonly fileMode: number
  /** Without an owner, the node belongs to the container's user. */
  readonly uid: number | undefined
  readonly gid: number | undefined
  /** The letters r, w and m; "" if the container may not use it. */
  readonly access: string
}

export interface DeviceEdits {
  readonly env: readonly string[]
  readonly nodes: readonly DeviceNode[]
  readonly mounts: readonly OciMount[]
  readonly hooks: readonly CdiHook[]
  readonly additionalGids: readonly number[]
}

/** The user as a member of the devices' groups. */
export const withDeviceGroups = (user: ResolvedUser, gids: readonly number[] = []): ResolvedUser =>
  gids.length === 0 ? user : { ...user, additionalGids: [...new Set([...user.additionalGids, ...gids])] }

/** The nodes of `--device` together with those of the edits, which replace others at the same path. */
export function withDeviceNodes(
  own: readonly DeviceNode[],
  edits: DeviceEdits | null,
  user: ResolvedUser,
): DeviceNode[] {
  const added = (edits?.nodes ?? []).map((n) => ({ ...n, uid: n.uid ?? user.uid, gid: n.gid ?? user.gid }))
  return [...own.filter((d) => !added.some((n) => n.path === d.path)), ...added]
}

/** The same for mounts. Each comes before those below it. */
export function withDeviceMounts(own: readonly OciMount[], edits: DeviceEdits | null): readonly OciMount[] {
  if (!edits?.mounts.length) return own
  const pathOf = (mount: OciMount): string => posix.resolve(mount.destination)
  const replaced = new Set(edits.mounts.map(pathOf))
  const depth = (mount: OciMount): number => pathOf(mount).split('/').length
  return [...own.filter((m) => !replaced.has(pathOf(m))), ...edits.mounts].sort((a, b) => depth(a) - depth(b))
}

/** The member `hooks` of the spec. */
export function ociHooks(hooks: readonly CdiHook[]): Record<string, object[]> {
  const byName: Record<string, object[]> = {}
  for (const { hookName, timeout, ...hook } of hooks)
    byName[hookName] = [...(byName[hookName] ?? []), { ...hook, ...(timeout ? { timeout } : {}) }]
  return byName
}
