// A host's own disk: ext4 on a loop device, as its data root. A power failure loses what the host has not flushed to it.
import { existsSync, statSync } from 'node:fs'
import { chmod, mkdir, open, rename, rmdir, truncate, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Clock } from '../common/clock.js'
import { conflict, unimplemented } from '../common/errors.js'
import { onPath } from './binaries.js'
import { mountPoints, run, unmountBelow } from './kernel.js'
import { native } from './native.js'
import { hostDir, type LabHost } from './plan.js'
import { until } from './wait.js'

const PACKAGES = { 'mkfs.ext4': 'e2fsprogs', losetup: 'mount', mount: 'mount' }
/** Without noauto_da_alloc, ext4 flushes a file that is renamed over another, which hides a missing fsync. */
const MOUNT_OPTIONS = 'loop,noauto_da_alloc,noinit_itable'

const imageOf = (host: LabHost): string => join(hostDir(host), 'disk.img')
const isMounted = (host: LabHost): boolean => mountPoints().includes(host.dataRoot)

/** @throws unimplemented if the machine cannot give hosts their own disks */
export function checkDiskSupport(): void {
  if (!existsSync('/dev/loop-control'))
    throw unimplemented('noLoopDevices', 'disks need loop devices: run "modprobe loop", or leave out --disk')
  for (const [program, from] of Object.entries(PACKAGES))
    if (!onPath(program))
      throw unimplemented('noProgram', `disks need ${program}: install the package ${from}, or leave out --disk`)
}

/** Mounts the disk unless it is mounted. The first call creates it. */
export async function mountDisk(host: LabHost, sizeBytes: number, clock: Clock): Promise<void> {
  if (isMounted(host)) return
  const image = imageOf(host)
  await mkdir(host.dataRoot, { recursive: true })
  if (!existsSync(image)) {
    await writeFile(`${image}.new`, '', { mode: 0o600 })
    await truncate(`${image}.new`, sizeBytes)
    await run('mkfs.ext4', '-q', '-m', '0', '-T', 'default', '-E', 'lazy_journal_init=1', `${image}.new`)
    await rename(`${image}.new`, image)
  }
  await waitUntilDetached(host, clock)
  await run('mount', '-t', 'ext4', '-o', MOUNT_OPTIONS, image, host.dataRoot)
  await chmod(host.dataRoot, 0o710)
}

/**
 * Shuts the file system down without a flush of its data or journal. Every access fails until it is mounted again.
 * @throws conflict if the data root is any other file system than the host's disk
 */
export async function discardUnflushedWrites(host: LabHost): Promise<void> {
  if (!isMounted(host)) return
  // The descriptor that is checked is the one that is shut down, whatever is unmounted meanwhile.
  const root = await open(host.dataRoot, 'r')
  try {
    const { dev } = await root.stat()
    if (!(await loopDevices(host)).some((device) => statSync(device).rdev === dev))
      throw conflict('foreignDisk', `${host.name} lost no writes: unmount the file system that covers ${host.dataRoot}`)
    native().shutDownLoopFileSystem(root.fd)
  } finally {
    await root.close()
  }
}

export async function unmountDisk(host: LabHost): Promise<void> {
  await unmountBelow(host.dataRoot)
  // Removing the mount point detaches the copies that other mount namespaces have.
  await rmdir(host.dataRoot).catch(() => {}) // it is missing, or somebody has written to it
}

/** An unmounted file system that is still in use can write to its image. */
export async function waitUntilDetached(host: LabHost, clock: Clock): Promise<void> {
  const what = `no process of this machine has a file or its working directory in ${host.dataRoot}`
  await until(what, clock, async () => (await loopDevices(host)).length === 0)
}

async function loopDevices(host: LabHost): Promise<string[]> {
  const names = await run('losetup', '--noheadings', '--output', 'NAME', '--associated', imageOf(host))
  return names.split(/\s+/).filter(Boolean)
}
