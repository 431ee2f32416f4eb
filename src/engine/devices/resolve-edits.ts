import { stat } from 'node:fs/promises'
import { invalid } from '../../common/index.js'
import { deviceOf } from '../host-info.js'
import type { CdiDeviceNode, CdiMount, ContainerEdits } from '../spec/cdi-spec.js'
import type { DeviceEdits, DeviceNode } from '../spec/device-edits.js'
import { mergeEnvironment } from '../spec/environment.js'
import type { OciMount } from '../spec/mounts.js'

const failed = (cause: string): Error => invalid('deviceInjection', `CDI device injection failed: ${cause}`)

/** Joins edits, and completes their device nodes from the host. For one path or variable, the last edit counts. */
export async function resolveEdits(all: readonly ContainerEdits[]): Promise<DeviceEdits> {
  for (const field of ['intelRdt', 'netDevices'] as const)
    if (all.some((e) => Object.keys(e[field] ?? {}).length > 0))
      throw failed(`${field} in a spec file is not supported`)
  const nodes = new Map(all.flatMap((e) => e.deviceNodes ?? []).map((n) => [n.path, n]))
  const mounts = new Map(all.flatMap((e) => e.mounts ?? []).map((m) => [m.containerPath, m]))
  return {
    env: mergeEnvironment(
      [],
      all.flatMap((e) => e.env ?? []),
    ),
    nodes: await Promise.all([...nodes.values()].map(resolveNode)),
    mounts: [...mounts.values()].map(ociMount),
    hooks: all.flatMap((e) => e.hooks ?? []),
    // A spec file must not put processes into root's group.
    additionalGids: [...new Set(all.flatMap((e) => e.additionalGids ?? []))].filter((gid) => gid !== 0),
  }
}

async function resolveNode(node: CdiDeviceNode): Promise<DeviceNode> {
  const { path, uid, gid, major = 0, minor = 0 } = node
  const access = node.permissions === 'none' ? '' : node.permissions || 'rwm'
  const type = node.type === 'u' ? 'c' : node.type
  const given = { path, uid, gid, access, fileMode: (node.fileMode ?? 0o666) & 0o7777 }
  if (type && (major > 0 || type === 'p')) return { ...given, type, major, minor }
  const hostPath = node.hostPath || path
  const stats = await stat(hostPath).catch(() => null)
  const device = stats && deviceOf(stats)
  if (!device)
    throw failed(`${hostPath} is not a device of this host: load its driver, or generate the spec file again`)
  if (type && type !== device.type)
    throw failed(`${hostPath} has the type "${device.type}", but the spec file says "${type}"`)
  return { ...given, ...device, fileMode: (node.fileMode ?? stats.mode) & 0o7777 }
}

function ociMount({ hostPath, containerPath, type, options = [] }: CdiMount): OciMount {
  const isBind = !type || type === 'bind'
  const lacksOption = isBind && !options.includes('bind') && !options.includes('rbind')
  return {
    destination: containerPath,
    type: type || 'bind',
    source: hostPath,
    options: lacksOption ? ['bind', ...options] : options,
  }
}
