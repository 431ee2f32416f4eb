import type { Project } from '../project.js'
import { mapServices, mapValues } from './map-services.js'

/** A template that expands to the text itself. */
const literal = (text: string): string => text.replaceAll('{{', '{{"{{"}}')

/**
 * Escapes `{{` in the values that a swarm expands as templates. Host names, the names of volumes and Shoal's own labels
 * stay templates, since braces have no other use there.
 */
export function withLiteralText(p: Project): Project {
  const { services } = mapServices(p, (s) => ({
    ...s,
    environment: mapValues(s.environment ?? {}, (value) => value && literal(value)),
    volumes: s.volumes?.map((mount) => ({
      ...mount,
      source: mount.type === 'bind' ? literal(mount.source ?? '') : mount.source,
      target: literal(mount.target ?? ''),
    })),
  }))
  const volumes = mapValues(p.volumes, ({ labels, driver_opts: options, ...volume }) => ({
    ...volume,
    labels: labels && mapValues(labels, (value, key) => (key.startsWith('shoal.') ? value : literal(value))),
    driver_opts: options && mapValues(options, literal),
  }))
  return { ...p, services, volumes }
}
