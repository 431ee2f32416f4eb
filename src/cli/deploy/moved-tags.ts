// Refuses a deploy that would upgrade a service with data as a side effect (docs/reference/updates.md, "Moved tags"). Pure.
import type { MountJson } from '../../common/api/service-spec.js'
import { listOf } from '../../common/list-of.js'
import { pointRetentionMs } from '../../common/rules/restore-points.js'
import { deployedSpec, differences, type ServiceStep, STACK } from '../../compose/stack/index.js'
import { Exit } from '../command.js'
import { nameList } from '../polling.js'
import type { PlannedStack, StackDeploy } from '../stack/deploy.js'
import { dataMountsOfSpec } from '../stack/spec-mounts.js'
import type { ScannedSource } from './data-source.js'

/**
 * Checks that a deploy with changes of its own does not also give a new image to a service whose data cannot be restored. A
 * deploy without such changes is run for the new images. @throws Exit
 */
export function checkMovedTags(
  { flags, images }: StackDeploy,
  { project, plan, existing, files }: PlannedStack,
  sources: readonly ScannedSource[],
): void {
  if (flags.requiresDigests) return
  const hasMovedTag = (step: ServiceStep): boolean => {
    const name = declaredImage(step)
    const [digest, oldDigest] = [step.spec, step.old?.Spec].map(
      (s) => s?.TaskTemplate.ContainerSpec.Image.split('@')[1],
    )
    const isBuilt = images.built.has(name) || images.lookupOf(name)?.isBuilt
    const isSameName = step.old?.Spec.Labels?.[STACK.image] === name && !name.includes('@')
    return isSameName && !isBuilt && Boolean(digest && oldDigest) && digest !== oldDigest
  }
  const lacksRestorePoints = ({ Source, VolumeOptions }: MountJson): boolean =>
    !pointRetentionMs(VolumeOptions?.Labels) &&
    !sources.some(({ json, mayHaveData }) => json.Volume === Source && !mayHaveData)
  const upgraded = plan.services.filter(
    (step) =>
      hasMovedTag(step) &&
      !images.keepsImage.has(step.spec.Name) &&
      !project.services[step.service]!.pull_policy &&
      dataMountsOfSpec(step.old!.Spec).some(lacksRestorePoints),
  )
  if (upgraded.length === 0) return

  const networks = new Map(existing.networks.map(({ Id, Name }) => [Id, Name]))
  const isEdited = (step: ServiceStep): boolean => {
    if (!step.old) return true
    const old = deployedSpec(step.old)
    const { ContainerSpec } = step.spec.TaskTemplate
    const { Image } = hasMovedTag(step) ? old.TaskTemplate.ContainerSpec : ContainerSpec
    const TaskTemplate = { ...step.spec.TaskTemplate, ContainerSpec: { ...ContainerSpec, Image } }
    return differences(old, { ...step.spec, TaskTemplate }, networks).length > 0
  }
  const hasOwnChange =
    plan.services.some(isEdited) || files.some(({ id }) => id === null) || (flags.prune && plan.orphans.length > 0)
  if (!hasOwnChange) return
  const tags = listOf([...new Set(upgraded.map(declaredImage))])
  throw new Exit(
    1,
    `beside your changes, the deploy would give ${nameList(upgraded.map(({ spec }) => spec.Name))} another image of ${tags}, with no restore point of the data: add --pull to deploy that too, or keep the images with "shoal protect --updates notify"`,
  )
}

const declaredImage = ({ spec }: ServiceStep): string => spec.Labels[STACK.image] ?? ''
