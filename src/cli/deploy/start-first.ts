// Tells the leader which services it may update start-first (docs/reference/verification.md). Pure.
import type { ManifestJson } from '../../common/api/project.js'
import { DOMAIN_LABEL } from '../../common/rules/domain-labels.js'
import type { Project, Service } from '../../compose/index.js'
import { hostAddress } from '../../compose/stack/index.js'

/** Whether a service of the project has a domain, so that its updates are verified. */
export const hasDomain = ({ services }: Project): boolean =>
  Object.values(services).some(({ deploy, labels }) => deploy?.labels?.[DOMAIN_LABEL] ?? labels?.[DOMAIN_LABEL])

/**
 * Marks the services of a manifest that have no update order of their own, and can run twice. The project's mounts must
 * be planned, since an image's VOLUME is data too.
 */
export function withStartFirst(manifest: Partial<ManifestJson>, { name, services }: Project): Partial<ManifestJson> {
  const marked = Object.entries(services).flatMap(([key, service]) =>
    !service.deploy?.update_config?.order && canRunTwice(service) ? `${name}_${key}` : [],
  )
  const Services = (manifest.Services ?? []).map((one) => ({ ...one, MayStartFirst: marked.includes(one.Service) }))
  return { ...manifest, Services }
}

/** Whether a second task can start beside the first: they share no data, and nothing that a node has only once. */
const canRunTwice = ({
  volumes = [],
  ports = [],
  devices = [],
  networks = {},
  network_mode,
  deploy,
}: Service): boolean =>
  volumes.every(({ type, read_only }) => read_only || type === 'tmpfs' || type === 'image') &&
  ports.every((port) => !port.published || (port.mode !== 'host' && !hostAddress(port))) &&
  Object.values(networks).every((network) => !network?.ipv4_address && !network?.ipv6_address) &&
  network_mode !== 'host' &&
  devices.length === 0 &&
  !deploy?.resources?.reservations?.devices?.length &&
  !deploy?.resources?.reservations?.generic_resources?.length &&
  !deploy?.placement?.max_replicas_per_node
