// Finds the services that see other containers only on their own host.
import { posix } from 'node:path'
import { WITH_STACK_LABEL } from '../../common/rules/stack-affinity-label.js'
import type { Service } from '../model.js'
import { scaleOf } from '../plan.js'
import type { Project } from '../project.js'
import { hostAddress } from '../stack/host-options.js'
import { mapServices } from './map-services.js'

const ENGINE_SOCKET = /\/(docker|shoal|podman|containerd)\.sock$/
/** The directories with an engine's socket, the host's processes, or the logs of its containers. */
const HOST_STATE = /^\/(|proc|sys|(var\/)?run(\/shoal)?|var\/lib\/(docker|shoal)(\/containers)?)$/

/** Gives these services the label that keeps the project on their node. A label in the file wins. */
export const withStackAffinity = (p: Project): Project =>
  mapServices(p, (s) =>
    hostDependency(p, s)
      ? { ...s, deploy: { ...s.deploy, labels: { ...s.deploy?.labels, [WITH_STACK_LABEL]: 'true' } } }
      : s,
  )

/** The plan's lines for the services that get the label. */
export const stackAffinityLines = (p: Project): string[] =>
  Object.entries(p.services).flatMap(([name, s]) => {
    const why = hostDependency(p, s)
    return why ? `Placement of ${name}: on one node with the project's other services, since it ${why}` : []
  })

/** Returns how a service depends on having the others on its host, or "" if it does not or the file decides. */
function hostDependency(p: Project, s: Service): string {
  if (s.deploy?.mode?.startsWith('global') || s.deploy?.labels?.[WITH_STACK_LABEL] !== undefined) return ''
  // Traefik's Swarm provider gets the tasks of all nodes from a manager.
  if (usesOnlySwarmProvider(s)) return ''
  const mount = s.volumes?.find(
    ({ type, source = '', target = '' }) =>
      type === 'bind' &&
      (ENGINE_SOCKET.test(source) || ENGINE_SOCKET.test(target) || HOST_STATE.test(posix.resolve('/', source))),
  )
  const others = Object.values(p.services).filter((other) => other !== s)
  // Replicas are meant to be spread, which only a service that acts on them outweighs.
  const isSpread = others.some((other) => scaleOf(other) > 1) && !others.some(hasDiscoverySettings) && !servesHttp(s)
  if (mount && !isSpread) return `mounts ${mount.source}`
  if (s.pid === 'host' && !isSpread) return "sees the host's processes"
  if (s.network_mode === 'host' && others.some(listensOnOwnNode)) return "reaches them on the host's network"
  const namesHost = s.extra_hosts?.some((entry) => entry.endsWith('host-gateway'))
  return namesHost && others.some(listensOnOwnNode) ? 'reaches them through host-gateway' : ''
}

/** Whether a service has what a proxy, autoheal or a cron runner reads through the socket: labels, or nginx-proxy's variable. */
const hasDiscoverySettings = ({ labels = {}, environment = {} }: Service): boolean =>
  Object.keys(labels).some((key) => !key.startsWith('shoal.')) || 'VIRTUAL_HOST' in environment

const servesHttp = ({ ports = [] }: Service): boolean =>
  ports.some(({ target, published }) => [target, published].some((port) => ['80', '443'].includes(String(port))))

function usesOnlySwarmProvider({ command, environment = {} }: Service): boolean {
  const settings = [...(command ?? []), ...Object.entries(environment).map(([key, value]) => `${key}=${value}`)]
  const has = (provider: string): boolean =>
    settings.some((setting) => new RegExp(`^(--|TRAEFIK_)providers[._]${provider}(?!=false)`, 'i').test(setting))
  return has('docker[._]swarmmode') || (has('swarm') && !has('docker'))
}

/** Whether a service has a port that the routing mesh does not publish on every node. */
const listensOnOwnNode = ({ network_mode, ports = [] }: Service): boolean =>
  network_mode === 'host' || ports.some((port) => port.mode === 'host' || hostAddress(port))
