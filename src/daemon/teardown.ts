import { existsSync, readdirSync, realpathSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { type Clock, type Logger, systemClock } from '../common/index.js'
import { mountTable, volumeLoopDevices } from '../common/mount-table.js'
import { removeNetworks } from '../overlay/index.js'
import {
  defaultLayerTool,
  destroyCgroup,
  isSlice,
  LayerTool,
  native,
  stopShims,
  systemdRoot,
} from '../runtime/index.js'
import { chosenCgroupParent } from './cgroup-parent.js'
import { planCgroups } from './cgroups.js'
import type { DaemonOptions } from './options.js'
import { knownNetworkName, stateDirs } from './state-dir.js'

const CGROUP_TIMEOUT_MS = 20_000
/** A flag of umount2(2): the mount disappears now, and the kernel frees it when nobody uses it any more. */
const MNT_DETACH = 2

/**
 * `shoald --teardown`, which a package calls before its removal, when no daemon runs. Stops the remaining containers,
 * each with its stop signal and timeout, and removes Shoal's state from the kernel and /run. The data root is left as
 * after a power failure, and another installation can continue from it.
 */
export async function tearDown(o: DaemonOptions, logger: Logger, clock: Clock = systemClock): Promise<void> {
  for (const dir of stateDirs(o.execRoot)) {
    const roots = [join(dir, 'containers'), join(dir, 'plugin-shims/containers')]
    const ended = (await Promise.all(roots.map((root) => stopShims(root, clock)))).reduce((sum, n) => sum + n, 0)
    if (ended > 0) logger.info('stopped containers', { containers: ended })
  }
  const { cgroupParent } = planCgroups(o.execOptions, o.cgroupParent, systemdRoot())
  // A daemon that chose another parent must leave the default one to the daemon that has it.
  const chosen = o.isCgroupParentDefault ? stateDirs(o.execRoot).flatMap((dir) => chosenCgroupParent(dir) ?? []) : []
  for (const parent of chosen.length > 0 ? chosen : [cgroupParent])
    if (!isSlice(parent)) await destroyCgroup(clock, parent, CGROUP_TIMEOUT_MS)
  for (const dir of stateDirs(o.execRoot))
    await removeNetworks(
      {
        root: join(o.dataRoot, 'network'),
        runDir: join(dir, 'network'),
        instance: knownNetworkName(dir),
        packetRules: o.iptables,
        packetRules6: o.ip6tables,
      },
      logger,
    )
  const mounts = mountsBelow([o.execRoot, o.dataRoot])
  const devices = volumeLoopDevices(mounts)
  for (const target of mounts) await native().umount(target, MNT_DETACH)
  // One that is still in use detaches itself after its last user.
  await Promise.allSettled(
    devices.map((device) => new LayerTool(defaultLayerTool()).run('loop-remove', ['--source', device])),
  )
  // The directory itself stays: it may be a mount of the operator's, and it has the lock.
  for (const name of readdirSync(o.execRoot)) rmSync(join(o.execRoot, name), { recursive: true, force: true })
  rmSync(o.pidfile, { force: true })
}

/** The mounts below these directories, the deepest first. */
function mountsBelow(dirs: readonly string[]): string[] {
  const real = dirs.filter((dir) => existsSync(dir)).map((dir) => realpathSync(dir))
  return mountTable()
    .map(({ target }) => target)
    .filter((target) => real.some((dir) => target.startsWith(`${dir}/`)))
    .reverse()
}
