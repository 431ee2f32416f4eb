// Describes what messages say about the projects of `shoal deploy`. Their services tell, since a stack of 0.5.0 has no
// record. Pure.
import type { Mount, Service } from '#proto'
import { listText } from '../../common/rules/incidents.js'
import { DATA_GROUP, PATH_LABEL } from '../../common/rules/project-labels.js'
import { type Remedy, remedy, type SafeStep, step } from '../../common/rules/remedy.js'
import { GROUP_LABEL } from '../../common/rules/volume-group.js'
import { stackOf } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { memberNames, volumeObject } from '../volume-model/index.js'

const mountsOf = ({ spec }: Service): readonly Mount[] => spec?.task?.container?.mounts ?? []

/** Returns the project that a service belongs to, or "". Only `shoal deploy` sets Compose options and paths. */
export function projectOf(service: Service | null): string {
  if (!service) return ''
  const hasPath = mountsOf(service).some(({ volumeLabels }) => PATH_LABEL in volumeLabels)
  return hasPath || service.spec?.task?.container?.host?.compose ? stackOf(service.spec) : ''
}

/** Returns the key that a project's service has in its Compose file. */
export function composeName(view: ReadView, service: Service): string {
  const [project, name] = [stackOf(service.spec), service.spec?.annotations?.name ?? '']
  const recorded = view.get('projectRecord', project)?.manifest?.services.find((other) => other.service === name)
  return recorded?.name ?? name.slice(project.length + 1)
}

/** The mounts with which projects use the volume, or the members of the group. */
function projectMounts(view: ReadView, name: string): { readonly project: string; readonly mount: Mount }[] {
  const volume = volumeObject(view, name)
  const names = volume ? memberNames(view, volume) : [name]
  return view.servicesUsingVolumes(names).flatMap((service) => {
    const project = projectOf(service)
    return project ? mountsOf(service).flatMap((mount) => (names.includes(mount.source) ? { project, mount } : [])) : []
  })
}

/** Returns the project that mounts the volume or group, or "". */
export const projectOfVolume = (view: ReadView, name: string): string => projectMounts(view, name)[0]?.project ?? ''

/** Whether the settings of `shoal protect` apply to the volume or group. */
export const isProjectData = (view: ReadView, name: string): boolean =>
  projectMounts(view, name).some(({ mount }) => mount.volumeLabels[GROUP_LABEL] === DATA_GROUP)

/** Returns the path in its project that a mounted volume stands for, such as "./postgres", or "". */
const pathOf = ({ volumeLabels }: Mount): string => volumeLabels[PATH_LABEL]?.replace(/(?<=.)\/$/, '') ?? ''

/**
 * Names a project's data, as in "data of forge (./gitea and ./postgres)". The result is undefined unless a project
 * knows some of the data by a path.
 */
export function volumeTitle(view: ReadView, name: string): string | undefined {
  const mounts = projectMounts(view, name)
  if (!mounts.some(({ mount }) => pathOf(mount))) return undefined
  const parts = new Set(mounts.map(({ mount }) => pathOf(mount) || `volume ${mount.source}`))
  return `data of ${mounts[0]!.project} (${listText([...parts].sort())})`
}

/** Returns the name of a volume or group in a message. */
export const volumeText = (view: ReadView, name: string): string => volumeTitle(view, name) ?? `volume ${name}`

/** The remedy that changes a project's files with this step, and deploys them. */
export const inProject = (change: SafeStep, ...others: readonly (SafeStep | string)[]): Remedy =>
  remedy({ ...change, text: `in the project's directory, ${change.text}` }, step`then run \`shoal deploy\``, ...others)

/** The remedy for a volume that has to be converted. A project's deploy does that by itself. */
export const conversionRemedy = (view: ReadView, name: string, byHand: SafeStep): Remedy =>
  remedy(
    projectOfVolume(view, name)
      ? step`in the project's directory, run \`shoal deploy\`, which converts the data and restarts its services`
      : byHand,
  )
