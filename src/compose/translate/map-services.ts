import type { Service } from '../model.js'
import type { Project } from '../project.js'

/** Returns a record with the same keys and changed values. */
export const mapValues = <From, To>(
  record: Readonly<Record<string, From>>,
  change: (value: From, key: string) => To,
): Record<string, To> => Object.fromEntries(Object.entries(record).map(([key, value]) => [key, change(value, key)]))

/** Returns the project with each active service changed. */
export const mapServices = (p: Project, change: (service: Service, name: string) => Service): Project => ({
  ...p,
  services: mapValues(p.services, change),
})

/** Whether a service can have more than one task. */
export const hasReplicas = ({ deploy, scale }: Service): boolean =>
  (deploy?.replicas ?? scale ?? 1) > 1 ||
  Boolean(deploy?.mode?.startsWith('global') || deploy?.labels?.['shoal.autoscale'])

/** The service of the project that has this `container_name`. */
export const serviceOfContainer = (p: Project, container: string): string | undefined =>
  Object.keys(p.services).find((name) => p.services[name]!.container_name === container)
