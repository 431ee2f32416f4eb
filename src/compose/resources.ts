import { networkChanges, volumeChanges } from './drift.js'
import { COMPOSE_VERSION, LABEL } from './labels.js'
import type { Project } from './project.js'
import type { Existing, Step } from './steps.js'
import { composeError } from './tree.js'

const projectLabels = (p: Project, kind: string, key: string, own: Readonly<Record<string, string>> = {}) => ({
  ...own,
  [kind]: key,
  [LABEL.project]: p.name,
  [LABEL.version]: COMPOSE_VERSION,
})

/**
 * Adds the steps that create missing networks and volumes, and returns their ids. Networks come first, because `compose
 * ls` finds projects by them, even one whose creation was interrupted.
 */
export function resources(p: Project, existing: Existing, steps: Step[], warnings: string[]): Set<string> {
  const stepIds = new Set<string>()
  const warnAbout = (
    what: 'network' | 'volume',
    key: string,
    { Name: name, Labels: labels }: Existing['volumes'][number],
    changes: readonly string[],
  ): void => {
    const owner = labels?.[LABEL.project]
    if (owner === p.name) {
      const remedy =
        what === 'network' ? 'run "down" first' : 'remove it first, which deletes the data of a local volume'
      const text = `the ${what} ${name} differs from the file (${changes.join(', ')}) and is used as it is: to apply the change, ${remedy}`
      if (changes.length > 0) warnings.push(p.withLocation([`${what}s`, key], text))
      return
    }
    const whose = owner ? `belongs to the project ${owner}` : 'was not created by compose'
    warnings.push(
      p.withLocation(
        [`${what}s`, key],
        `the ${what} ${name} ${whose}: it is used as it is; set external: true to use an existing ${what}`,
      ),
    )
  }
  for (const [key, n] of Object.entries(p.networks)) {
    if (n.external) continue
    const found = existing.networks.find((e) => e.Name === n.name)
    if (found) {
      warnAbout('network', key, found, networkChanges(n, found, 'bridge'))
      continue
    }
    const network = { ...n, labels: projectLabels(p, LABEL.network, key, n.labels) }
    steps.push({ id: `network ${key}`, after: [], do: 'createNetwork', key, network })
    stepIds.add(`network ${key}`)
  }
  const networks = [...stepIds]
  for (const [key, v] of Object.entries(p.volumes)) {
    const found = existing.volumes.find((e) => e.Name === v.name)
    // The engine would create the volume, but nobody asked for that.
    if (v.external && !found)
      throw composeError(
        p.withLocation(['volumes', key], `external volume ${v.name} not found: create it, or remove external`),
      )
    if (v.external) continue
    if (found) {
      warnAbout('volume', key, found, volumeChanges(v, found))
      continue
    }
    const volume = { ...v, labels: projectLabels(p, LABEL.volume, key, v.labels) }
    steps.push({ id: `volume ${key}`, after: networks, do: 'createVolume', key, volume })
    stepIds.add(`volume ${key}`)
  }
  return stepIds
}
