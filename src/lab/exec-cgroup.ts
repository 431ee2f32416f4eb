// Each `lab exec` has a cgroup, by which its processes end with their host. It lies beside the lab's cgroup: a command does
// not make a host count as powered on, and is neither limited nor frozen with it.
import { existsSync, readdirSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { Clock } from '../common/clock.js'
import { killAll, processesIn, removeCgroup, trackingHierarchy } from './kernel.js'
import { type LabHost, type LabPlan, labCgroup } from './plan.js'

const prefixOf = (plan: LabPlan, host?: LabHost): string => `${labCgroup(plan.name)}@${host ? `${host.name}.` : ''}`

/** The cgroup for the command that this process runs on a host. */
export const execCgroup = (plan: LabPlan, host: LabHost): string => `${prefixOf(plan, host)}${process.pid}`

/**
 * Kills the commands on one host, or on all. The one that this process is part of keeps running, or a `lab kill` in a
 * script on a host would end halfway.
 */
export async function killExecs(plan: LabPlan, clock: Clock, host?: LabHost): Promise<void> {
  const parent = dirname(labCgroup(plan.name))
  const dir = join(trackingHierarchy(), parent)
  for (const name of existsSync(dir) ? readdirSync(dir) : []) {
    const cgroup = join(parent, name)
    if (!cgroup.startsWith(prefixOf(plan, host)) || processesIn(cgroup).includes(process.pid)) continue
    await killAll(cgroup, clock)
    await removeCgroup(cgroup, clock)
  }
}
