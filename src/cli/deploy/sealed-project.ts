// Translates a Compose project into that of its sealed copy (docs/reference/copies.md). The leader refuses what is left. Pure.
import type { ProjectCopyJson } from '../../common/api/project.js'
import { labelClaims } from '../../common/rules/domain-claims.js'
import { DOMAIN_LABEL } from '../../common/rules/domain-labels.js'
import {
  isHarmlessHostPath,
  isProtectionLabel,
  isTriggeredJob,
  LOCAL_LOG_DRIVERS,
  nameInCopy,
  sealedLabels,
  sealedVolumeLabels,
} from '../../common/rules/sealed-copy.js'
import type { Project, Service } from '../../compose/index.js'
import { mapValues } from '../../compose/translate/map-services.js'
import { nameList } from '../polling.js'
import { protectionLabels, VOLUME_LABELS_PATH } from './protection.js'

export type CopySettings = Pick<ProjectCopyJson, 'Source' | 'IsOpen' | 'Domains'>

/** The key of the network by which the services of an open copy reach the outside. No key in a file has a colon. */
const EGRESS_KEY = 'copy:egress'
const OVERLAY_OPTIONS = ['encrypted', 'com.docker.network.driver.mtu']

const allLabels = (service: Service): Record<string, string> => ({ ...service.labels, ...service.deploy?.labels })
const isPredefined = ({ name = '' }: { readonly name?: string } = {}): boolean => name === 'host' || name === 'none'

/**
 * Returns the project as its sealed copy deploys it, with its own names and internal networks. `omitted` has the
 * services that the copy leaves out since they cannot be sealed, with the reasons.
 */
export function sealedProject(project: Project, copy: CopySettings, omitted: ReadonlyMap<string, string>): Project {
  const stack = project.name
  // A name may be made from the project's, by interpolation.
  const ownName = (key: string, name = ''): string => {
    if (name === '' || name === `${stack}_${key}`) return `${stack}_${key}`
    const prefixes = [copy.Source, stack].filter(
      (prefix) => name.startsWith(`${prefix}_`) || name.startsWith(`${prefix}-`),
    )
    return nameInCopy(name, { source: prefixes.sort((a, b) => b.length - a.length)[0] ?? copy.Source, stack })
  }
  const renamed = <T extends { readonly name?: string; readonly external?: unknown }>(object: T, key: string): T =>
    object.external ? object : { ...object, name: ownName(key, object.name) }
  const networks = mapValues({ default: {}, ...project.networks } as Project['networks'], (network, key) => {
    if (isPredefined(network)) return network
    const options = Object.entries(network.driver_opts ?? {}).filter(([option]) => OVERLAY_OPTIONS.includes(option))
    const { enable_ipv4, enable_ipv6 } = network
    const driver_opts = Object.fromEntries(options)
    return { name: `${stack}_${key}`, internal: true, attachable: false, driver_opts, enable_ipv4, enable_ipv6 }
  })
  const sealAll = (services: Project['services']): Project['services'] =>
    Object.fromEntries(
      Object.entries(services)
        .filter(([name, service]) => !isTriggeredJob(allLabels(service)) && !omitted.has(name))
        .map(([name, service]) => [
          name,
          sealedService(project, copy, name, withoutOmitted(project, service, omitted)),
        ]),
    )
  const [extension, key] = VOLUME_LABELS_PATH
  const volumeLabels = sealedVolumeLabels(protectionLabels(project))
  return {
    ...project,
    services: sealAll(project.services),
    disabled: sealAll(project.disabled),
    networks: {
      ...networks,
      ...(copy.IsOpen && { [EGRESS_KEY]: { name: `${stack}_copy-egress`, attachable: false } }),
    },
    volumes: mapValues(project.volumes, (volume, name) =>
      volume.external ? volume : { ...renamed(volume, name), labels: sealedVolumeLabels(volume.labels) },
    ),
    secrets: mapValues(project.secrets, renamed),
    configs: mapValues(project.configs, renamed),
    extensions: {
      ...project.extensions,
      [extension]: { ...(project.extensions[extension] as object), [key]: volumeLabels },
    },
  }
}

/** Returns a service that waits for the dependencies of the omitted services, instead of for those services. */
function withoutOmitted(project: Project, service: Service, omitted: ReadonlyMap<string, string>): Service {
  const dependenciesOf = ({ depends_on = {} }: Service): NonNullable<Service['depends_on']> => {
    const inherited = Object.keys(depends_on).flatMap((name) =>
      omitted.has(name) ? dependenciesOf(project.services[name]!) : [],
    )
    const own = Object.entries(depends_on).filter(([name]) => !omitted.has(name))
    return Object.assign({}, ...inherited, Object.fromEntries(own))
  }
  return {
    ...service,
    depends_on: service.depends_on && dependenciesOf(service),
    links: service.links?.filter((link) => !omitted.has(link.split(':')[0]!)),
  }
}

function sealedService(project: Project, copy: CopySettings, name: string, service: Service): Service {
  const routes = copy.Domains[name]
  const options = { hasDomain: routes !== undefined }
  const dependencies = Object.entries(service.depends_on ?? {}).filter(
    ([other]) => !isTriggeredJob(allLabels(project.services[other] ?? {})),
  )
  const isOnBridge = service.network_mode === 'bridge' || service.network_mode === 'default'
  const given = isOnBridge ? { default: null } : (service.networks ?? {})
  const hasEgress = Object.keys(given).some(
    (key) => !project.networks[key]?.internal && !isPredefined(project.networks[key]),
  )
  // The application may know its services by their full names.
  const networks = mapValues(given, (endpoint, key) =>
    isPredefined(project.networks[key])
      ? endpoint
      : { aliases: [...(endpoint?.aliases ?? []), `${copy.Source}_${name}`] },
  )
  return {
    ...service,
    ports: undefined,
    ...(isOnBridge && { network_mode: undefined }),
    ...(Object.keys(given).length > 0 && {
      networks: { ...networks, ...(copy.IsOpen && hasEgress && { [EGRESS_KEY]: null }) },
    }),
    depends_on: service.depends_on && Object.fromEntries(dependencies),
    labels: sealedLabels(service.labels, options),
    deploy: {
      ...service.deploy,
      labels: { ...sealedLabels(service.deploy?.labels, options), ...(routes && { [DOMAIN_LABEL]: routes }) },
    },
    logging: LOCAL_LOG_DRIVERS.includes(service.logging?.driver ?? '') ? service.logging : { driver: 'local' },
    volumes: service.volumes?.map((mount) => {
      if (mount.type === 'bind' && isHarmlessHostPath(mount.source ?? '')) return { ...mount, read_only: true }
      const labels = mount.volume?.labels
      return labels ? { ...mount, volume: { ...mount.volume, labels: sealedVolumeLabels(labels) } } : mount
    }),
  }
}

/** Returns the lines of the plan that say what the copy lacks of the project. */
export function sealLines(
  project: Project,
  { Source, IsOpen, Domains }: CopySettings,
  omittedServices: ReadonlyMap<string, string> = new Map(),
): string[] {
  const services = (has: (service: Service) => unknown): string[] =>
    Object.keys(project.services).filter((name) => !omittedServices.has(name) && has(project.services[name]!))
  const networks = (has: (network: Project['networks'][string]) => unknown): string[] =>
    Object.values(project.networks).flatMap((network) => (has(network) ? (network.name ?? []) : []))
  const volumeLabels = [protectionLabels(project), ...Object.values(project.volumes).map(({ labels }) => labels ?? {})]
  const dropped = Object.values(project.services)
    .map(allLabels)
    .flatMap((labels) => Object.keys(labels).filter((key) => !(key in sealedLabels(labels, { hasDomain: true }))))
  const omitted: readonly (readonly [string, readonly string[]])[] = [
    ['the published ports of', services(({ ports }) => ports?.length)],
    ['the jobs', services((service) => isTriggeredJob(allLabels(service)))],
    ['the log driver of', services(({ logging }) => logging?.driver && !LOCAL_LOG_DRIVERS.includes(logging.driver))],
    ['the other members of the networks', networks((network) => network.external && !isPredefined(network))],
    ['the subnets and fixed addresses of', networks(({ ipam }) => ipam?.config?.length)],
    ['the labels', [...new Set([...dropped, ...volumeLabels.flatMap(Object.keys).filter(isProtectionLabel)])]],
  ]
  return [
    IsOpen
      ? `Open copy of ${Source}: it can reach the outside, with the data of ${Source}`
      : `Sealed copy of ${Source}: it reaches nothing outside itself`,
    ...[...omittedServices].map(([name, reason]) => `  Without the service ${name}, since it ${reason}`),
    ...omitted.flatMap(([what, names]) => (names.length > 0 ? `  Without ${what} ${nameList(names)}` : [])),
    ...Object.entries(Domains).map(([service, routes]) => `  Domain of ${service}: ${routes}`),
    ...addressLines(project, Source),
  ]
}

/** Names the variables that have a domain of the source. A browser follows links with it out of the copy. */
function addressLines({ services }: Project, source: string): string[] {
  const claims = Object.values(services).flatMap((service) => labelClaims(allLabels(service)))
  const domains = [...new Set(claims.map(({ name }) => name.replace(/^\*\./, '')))]
  return Object.entries(services).flatMap(([name, { environment = {} }]) =>
    domains.flatMap((domain) => {
      const hasDomain = (value: unknown): boolean =>
        (
          String(value)
            .toLowerCase()
            .match(/(?<![\w.@-])[\w.-]+/g) ?? []
        ).some((host) => host === domain || host.endsWith(`.${domain}`))
      const variables = Object.keys(environment).filter((key) => hasDomain(environment[key]))
      return variables.length > 0
        ? `  ${name} has ${domain} in ${nameList(variables)}, so its links and redirects can lead your browser to ${source}: give the copy another value`
        : []
    }),
  )
}
