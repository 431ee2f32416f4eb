// Describes a checkout for the leader's plan (docs/internals/projects.md, "The plan").

import { resolve } from 'node:path'
import type { CheckoutJson, CheckoutSource } from '../../common/api/project-plan.js'
import { SHOAL_FILE } from '../../common/rules/project-labels.js'
import { addManagerCommand } from '../add-manager-command.js'
import { socketOf } from '../dial.js'
import type { DeployContext } from './contract.js'
import { findPath, findSource } from './data.js'
import type { Definition } from './definition.js'
import { describeDeletions } from './deletions.js'
import { declaredNames } from './manifest.js'
import { describeMounts, type ScannedMounts } from './mounts.js'
import { namesPath } from './named-paths.js'

/** Describes this machine's files and the flags for the leader's plan. */
export async function checkoutOf(
  deploy: DeployContext,
  definition: Definition,
  mounts: ScannedMounts,
): Promise<CheckoutJson> {
  const { api, context, flags } = deploy
  const { project, sources, files } = mounts.classified
  const last = definition.record?.Manifest
  const lastFiles = last ? [...last.Files, ...last.EnvFiles, ...last.OtherFiles, SHOAL_FILE] : []
  const followed = mounts.sources.flatMap(({ json }) => json.Followed.map(({ Path }) => Path))
  const missingName = (given: string): string =>
    findPath(project, [...sources, ...files], given)?.displayPath ??
    followed.find((path) => namesPath(context, [given], resolve(project.directory, path))) ??
    lastFiles.find((file) => namesPath(context, [given], resolve(project.directory, file))) ??
    given
  const volumeName = (given: string): string =>
    Object.values(project.volumes).find(({ name }) => name === given)?.name ??
    project.volumes[findSource(project, sources, '--take-over', given).volumeKey]!.name!
  const described = describeMounts(mounts, declaredNames(definition.project))
  return {
    ...definition.checkout,
    ...described,
    // A manager of 0.9.0 refuses the field.
    Sources: definition.record?.Checkout ? described.Sources : described.Sources.map(withoutTrackedList),
    ...(await describeDeletions(deploy, definition, mounts)),
    Directory: project.directory,
    NodeID: '',
    IsLocal: socketOf(api.target) !== null,
    AddManagerCommand: addManagerCommand(api.host),
    AllowMissing: (flags.allowMissing ?? []).map(missingName),
    Data: flags.data ?? '',
    TakeOver: (flags.takeOver ?? []).map(volumeName),
    IsPartial: Boolean(flags.services?.length),
    NoStart: flags.start === false,
    AcceptedRemovals: [],
  }
}

const withoutTrackedList = ({ ListsTrackedFiles: _, ...source }: CheckoutSource): CheckoutSource => source
