import { type Finding, findings } from '../finding.js'

/** A feature of nftables that the kernel has refused. */
export interface MissingFeature {
  /** The kernel's option, without `CONFIG_`. */
  readonly option: string
  readonly isForSwarm?: boolean
}

/** `missing` is null if the features could not be tried. */
export function checkNftables(missing: readonly MissingFeature[] | null): Finding[] {
  if (missing === null) return []
  const { ok, warning, fault } = findings('nftables')
  if (missing.length === 0) return [ok('the kernel accepts the rules that containers and tasks need')]
  const isOnlyForSwarm = missing.every(({ isForSwarm }) => isForSwarm)
  const options = missing.map(({ option }) => `CONFIG_${option}`).join(', ')
  const remedy = `install the rest of the kernel's modules, or use a kernel that is built with ${options}`
  return isOnlyForSwarm
    ? [warning(`the kernel refuses rules that a swarm's networks need, so its tasks cannot start; ${remedy}`)]
    : [fault(`the kernel refuses rules that container networks need; ${remedy}`)]
}
