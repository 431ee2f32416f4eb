import { invalid } from '../../common/index.js'
import type { HostConfig } from '../api-types.js'
import type { EngineContext } from '../context.js'
import { type Labels, levelOf, sameLabels } from '../spec/selinux-labels.js'
import { parseSecurity } from './security-options.js'

/**
 * The SELinux labels for a new container. It also adds to `host` the options that dockerd adds if the user names none:
 * no confinement for a container that sees the host's processes, and the same labels for containers that share
 * processes or memory. `resolveNamespaceContainers` has to run before.
 */
export function labelsFor(ctx: EngineContext, host: HostConfig): Labels {
  const isNamed = parseSecurity(host).labels.length > 0
  const added = isNamed ? [] : impliedOptions(ctx, host)
  if (added.length > 0) host.SecurityOpt = [...(host.SecurityOpt ?? []), ...added.map((o) => `label=${o}`)]
  const taken = new Set(ctx.registry.all().map((c) => levelOf(c.record.labels?.mount ?? '')))
  return ctx.selinux.labels(parseSecurity(host).labels, taken)
}

function impliedOptions(ctx: EngineContext, host: HostConfig): readonly string[] {
  if (host.Privileged || host.IpcMode === 'host' || host.PidMode === 'host') return ['disable']
  const [ipc, pid] = [host.IpcMode, host.PidMode].map((mode = '') =>
    mode.startsWith('container:')
      ? sameLabels(ctx.registry.find(mode.slice('container:'.length)).record.labels?.process ?? '')
      : [],
  ) as [string[], string[]]
  if (ipc.length > 0 && pid.length > 0 && ipc.join() !== pid.join())
    throw invalid('labelsDiffer', "--ipc and --pid containers SELinux labels aren't the same")
  return pid.length > 0 ? pid : ipc
}
