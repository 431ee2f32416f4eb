// Seals the services of a rehearsed rebuild, which have production's credentials (docs/reference/backups.md, "Rebuild the
// cluster"). Pure.
import { Halt, type Mount, MountType, type Service, type StoreSnapshot } from '#proto'
import { networksOf, withAddressJobsStopped } from '../objects/index.js'
import { isLocalVolume } from '../volume-model/index.js'

const ALL_ADDRESSES = ['0.0.0.0/0', '::/0']
/** The drivers of the networks on which the setting --deny-egress applies, or that have no connections. */
const SEALED_DRIVERS = ['overlay', 'bridge', 'null', 'none']

/**
 * Returns the state with all egress denied, and without its grants and its receivers of alerts. Address jobs are stopped, and so are the services that
 * would reach the outside nevertheless. The warnings say how to undo that.
 */
export function sealRehearsal(state: StoreSnapshot): { state: StoreSnapshot; warnings: string[] } {
  const driverOf = (target: string): string => {
    const network = state.networks.find(({ id, spec }) => id === target || spec?.annotations?.name === target)
    return network ? network.spec?.driverConfig?.name || 'overlay' : target
  }
  const bypassesSeal = ({ spec }: Service): boolean =>
    networksOf(spec!).some(({ target }) => !SEALED_DRIVERS.includes(driverOf(target))) ||
    (spec!.task?.container?.mounts ?? []).some(writesRemoteVolume)
  const stopped = state.services.filter(bypassesSeal)
  return {
    state: {
      ...state,
      clusters: state.clusters.map((cluster) => ({
        ...cluster,
        spec: { ...cluster.spec!, deniedEgress: { ranges: ALL_ADDRESSES } },
      })),
      stackAllowlists: state.stackAllowlists.map((list) => ({
        ...list,
        grants: list.grants.filter(({ kind }) => kind !== 'egress'),
      })),
      // A heartbeat of the rehearsal would hide an outage of production.
      alertStates: state.alertStates.map((alerts) => ({ ...alerts, receivers: [], queue: [] })),
      // DNS is meant to point to production.
      domains: state.domains.map((domain) => ({ ...domain, records: null })),
      services: withAddressJobsStopped(state.services).map((service) =>
        stopped.includes(service) ? { ...service, halt: Halt.create({ all: true }) } : service,
      ),
    },
    warnings: [
      'the services of this rehearsal cannot connect to the outside: to allow that, run "shoal swarm update --deny-egress off"',
      ...stopped
        .map(({ spec }) => spec!.annotations!.name)
        .map(
          (name) =>
            `${name} is stopped, since its network or volume is outside the rehearsal: to run it, use "shoal service start ${name}"`,
        ),
    ],
  }
}

/** Whether a mount can write to storage that production uses too, such as an NFS export or a plugin's volume. */
const writesRemoteVolume = (mount: Mount): boolean =>
  mount.type === MountType.VOLUME &&
  !mount.readonly &&
  !isLocalVolume(mount) &&
  !['tmpfs', 'none'].includes(mount.volumeDriver?.options.type ?? '')
