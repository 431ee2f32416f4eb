// The update order of the services whose requests are held. Pure.
import { HOLD_LABEL, holdMsOf } from '../../common/rules/request-hold.js'
import type { Project, Service } from '../../compose/index.js'
import { hostAddress } from '../../compose/stack/index.js'
import { mapServices } from '../../compose/translate/index.js'

/** The value of the service's label `shoal.domain.hold`. */
export const holdOf = ({ deploy, labels }: Service): string | undefined =>
  deploy?.labels?.[HOLD_LABEL] ?? labels?.[HOLD_LABEL]

/**
 * Makes start-first the default order of each such service that can run twice, so that its own updates need no hold.
 * The project's mounts must be planned, since an image's VOLUME is data too.
 */
export const withStartFirst = (project: Project): Project =>
  mapServices(project, (service): Service => {
    const { update_config: update, rollback_config: rollback } = service.deploy ?? {}
    if (holdMsOf(holdOf(service)) === 0 || update?.order || !canRunTwice(service)) return service
    const order = 'start-first'
    const configs = {
      update_config: { ...update, order },
      rollback_config: { ...rollback, order: rollback?.order ?? order },
    }
    return { ...service, deploy: { ...service.deploy, ...configs } }
  })

/** Whether a second task can start beside the first: they share no data, and nothing that a node has only once. */
const canRunTwice = ({ volumes = [], ports = [], devices = [], networks = {}, deploy }: Service): boolean =>
  volumes.every(({ type, read_only }) => read_only || type === 'tmpfs' || type === 'image') &&
  ports.every((port) => !port.published || (port.mode !== 'host' && !hostAddress(port))) &&
  Object.values(networks).every((network) => !network?.ipv4_address && !network?.ipv6_address) &&
  devices.length === 0 &&
  !deploy?.resources?.reservations?.devices?.length &&
  !deploy?.placement?.max_replicas_per_node
