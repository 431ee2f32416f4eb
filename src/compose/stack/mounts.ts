import type { Int64 } from '../../common/int64.js'
import { parseExactSize } from '../../common/size.js'
import type { Project } from '../project.js'
import type { Mount } from '../service-fields.js'
import { type Json, STACK } from './types.js'

/**
 * A mount as services have it. Its volume is created on whichever node runs a task, so the volume's labels and driver
 * are included.
 */
export function mountOf(p: Project, m: Mount): Json {
  const type = m.type || 'volume'
  const common = {
    Type: type,
    Source: m.source || undefined,
    Target: m.target,
    ReadOnly: m.read_only || undefined,
    Consistency: m.consistency || undefined,
  }
  if (type === 'bind' || type === 'npipe') return { ...common, BindOptions: bindOptions(m) }
  if (type === 'image') return { ...common, ImageOptions: m.image?.subpath ? { Subpath: m.image.subpath } : undefined }
  if (type === 'tmpfs')
    return {
      ...common,
      ...(m.tmpfs ? { TmpfsOptions: { SizeBytes: m.tmpfs.size || undefined, Mode: m.tmpfs.mode || undefined } } : {}),
    }
  const volume = p.volumes[m.source ?? '']
  if (type === 'cluster') return { ...common, Source: volume?.name ?? m.source, ClusterOptions: {} }
  const options = {
    NoCopy: m.volume?.nocopy || undefined,
    Subpath: m.volume?.subpath || undefined,
    ...(m.volume?.labels && { Labels: m.volume.labels }),
  }
  if (!m.source || !volume) return options.NoCopy || options.Labels ? { ...common, VolumeOptions: options } : common
  const driver = volume.driver || volume.driver_opts
  return {
    ...common,
    Source: volume.name,
    VolumeOptions: volume.external
      ? options
      : {
          ...options,
          Labels: { ...volume.labels, ...options.Labels, [STACK.namespace]: p.name },
          ...(driver ? { DriverConfig: { Name: volume.driver ?? '', Options: volume.driver_opts } } : {}),
        },
  }
}

function bindOptions({ bind }: Mount): Json | undefined {
  const options = {
    Propagation: bind?.propagation || undefined,
    CreateMountpoint: bind?.create_host_path || undefined,
    NonRecursive: bind?.recursive === 'disabled' || undefined,
    ReadOnlyNonRecursive: bind?.recursive === 'writable' || undefined,
    ReadOnlyForceRecursive: bind?.recursive === 'readonly' || undefined,
  }
  return Object.values(options).some(Boolean) ? options : undefined
}

/** An entry of a service's `tmpfs`, such as "/run:size=64m,mode=1777,exec", as a mount. */
export function tmpfsMount(entry: string): Json {
  const [Target, list = ''] = entry.split(/:(.*)/s)
  const Options: string[][] = []
  let ReadOnly: true | undefined
  let SizeBytes: Int64 | undefined
  let Mode: number | undefined
  for (const option of list.split(',').filter(Boolean)) {
    const [name, value = ''] = option.split('=')
    if (option === 'ro' || option === 'rw') ReadOnly = option === 'ro' || undefined
    else if (name === 'size' && parseExactSize(value)) SizeBytes = parseExactSize(value)!
    else if (name === 'mode' && /^0*[1-7][0-7]{0,3}$/.test(value)) Mode = Number.parseInt(value, 8)
    else Options.push(option.split('='))
  }
  return { Type: 'tmpfs', Target, ReadOnly, TmpfsOptions: { SizeBytes, Mode, Options } }
}
