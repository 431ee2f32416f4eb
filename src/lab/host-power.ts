// What happens to a host's processes and mounts when its power goes off and on. Callers hold the host's lock.

import { randomUUID } from 'node:crypto'
import { readFile, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import type { Clock } from '../common/clock.js'
import { engineVersion } from './binaries.js'
import { killExecs } from './exec-cgroup.js'
import { discardUnflushedWrites, mountDisk, unmountDisk } from './host-disk.js'
import { mountHost } from './host-mounts.js'
import {
  killAll,
  mountRun,
  mountsBelow,
  processesIn,
  removeCgroup,
  signalAll,
  unmountAll,
  unmountRun,
} from './kernel.js'
import { hostDir, type LabHost, type LabPlan } from './plan.js'

/** A new boot id tells managers that the host was off and, if it has its own disk, its daemon that layers may be lost. */
export const bootIdFile = (host: LabHost): string => join(host.execRoot, 'boot-id')

/** Kills all processes of a host, and removes its mounts. */
export async function powerOff(
  plan: LabPlan,
  host: LabHost,
  clock: Clock,
  { flushes }: { readonly flushes: boolean },
): Promise<void> {
  try {
    // Processes are killed one by one, and none may notice: the daemon would record the exits of its containers. With a
    // disk, they would also see I/O errors, and the exit of a container can flush it.
    signalAll(processesIn(host.cgroup), 'SIGSTOP')
    if (plan.diskBytes && !flushes) await discardUnflushedWrites(host)
  } finally {
    await killAll(host.cgroup, clock)
    await killExecs(plan, clock, host)
  }
  await unmountRun(host.execRoot)
  // A file system at the data root or at one of its directories is a disk that the user has given the host.
  const isDisk = (path: string): boolean => path === host.dataRoot || dirname(path) === host.dataRoot
  await unmountAll(() => mountsBelow(hostDir(host)).filter((path) => path !== hostDir(host) && !isDisk(path)))
  if (plan.diskBytes) await unmountDisk(host)
}

/** Mounts what is missing of a host's directories and disk. They can be used while it is off. */
export async function mountStorage(plan: LabPlan, host: LabHost, engine: string, clock: Clock): Promise<void> {
  if (plan.isolated) await mountHost(plan, host, engine)
  if (plan.diskBytes) await mountDisk(host, plan.diskBytes, clock)
}

/** Prepares a host without processes for its daemon. If only the daemon had ended, the host keeps its boot id. */
export async function powerOn(plan: LabPlan, host: LabHost, engine: string, clock: Clock): Promise<void> {
  // `powerOff` removes this file, with the rest of /run.
  const previousId = await readFile(bootIdFile(host), 'utf8').catch(() => '')
  await unmountRun(host.execRoot)
  await removeCgroup(host.cgroup, clock) // with the limits that it had
  await mountStorage(plan, host, engine, clock)
  await mountRun(host.execRoot)
  // Versions before 0.4.0 report the kernel's boot id unless the host has a disk. Their upgrade must not change the id.
  const usesKernelId = !plan.diskBytes && /^0\.[123]\./.test(engineVersion(engine))
  const id = usesKernelId ? (await readFile('/proc/sys/kernel/random/boot_id', 'utf8')).trim() : randomUUID()
  await writeFile(bootIdFile(host), previousId || id)
}
