// The cgroup above the commands of all deployers' builds, whose memory limit they share.
import { readFile, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { cgroupBelow, cgroupMounts, controllerMount, isSlice } from '../../runtime/index.js'

/** Returns the cgroup parent of deployers' commands, below that of containers. */
export function deployerBuildsParent(parent: string): string {
  if (!isSlice(parent)) return join(parent, 'builds')
  return parent === '-.slice' ? 'shoalbuilds.slice' : parent.replace(/\.slice$/, '-shoalbuilds.slice')
}

/** The host has a memory controller: without one, a deployer's command is refused before it is created (`noMemoryLimit`). */
async function memoryFile(parent: string, names: { readonly v1: string; readonly v2: string }): Promise<string> {
  const mount = controllerMount(await cgroupMounts(), 'memory')!
  const group = dirname(cgroupBelow(deployerBuildsParent(parent), 'command'))
  return join(mount.path, group, mount.version === 1 ? names.v1 : names.v2)
}

/** Sets the shared limit. Call it between the creation and the start of a command, since the runtime creates the cgroup. */
export async function limitDeployerBuilds(parent: string, memoryBytes: number): Promise<void> {
  await writeFile(await memoryFile(parent, { v1: 'memory.limit_in_bytes', v2: 'memory.max' }), String(memoryBytes))
}

/** Returns how often the commands have reached the shared limit. */
export async function sharedLimitHits(parent: string): Promise<number> {
  const text = await readFile(await memoryFile(parent, { v1: 'memory.failcnt', v2: 'memory.events.local' }), 'utf8')
  return Number(/^(?:oom )?(\d+)$/m.exec(text)?.[1])
}
