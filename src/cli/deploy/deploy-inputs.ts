// Compares the .env* files that builds and mounted directories get with those of the last deploy (docs/reference/env.md, "Local .env files").
import { existsSync } from 'node:fs'
import { join, relative } from 'node:path'
import type { InputJson } from '../../common/api/project.js'
import type { PathPlan, PlanJson } from '../../common/api/project-plan.js'
import { imageOf } from '../../compose/index.js'
import { nameList } from '../polling.js'
import { type BuildFiles, notCheckedOutText, recordedPaths } from './build-files.js'
import type { FilesSource } from './classify-mounts.js'
import type { DataSource } from './contract.js'
import { pathPlanOf } from './data.js'
import { namesPath } from './named-paths.js'
import type { BuiltProject } from './prepared-deploy.js'

/** What the builds and mounted directories of a deploy get. Paths are relative to the project's directory. */
export interface DeployInputs {
  /** For the project's record. */
  readonly recorded: readonly InputJson[]
  /** The .env* files that are left out. */
  readonly omitted: readonly string[]
  /** The .env* files that the stack has and would lose, without those that `--allow-missing` names. */
  readonly lost: readonly string[]
}

/** A build or a mounted directory. */
interface Input extends Omit<InputJson, 'EnvFiles'> {
  readonly envFiles: BuildFiles['envFiles']
  /** Whether the stack has an earlier version of it. */
  readonly isDeployed: boolean
  /** `same`: the stack has what the checkout has. `kept`: the stack's version stays, and is another one. */
  readonly result: 'same' | 'kept' | 'replaced'
}

export function compareInputs(built: BuiltProject, layout: PlanJson): DeployInputs {
  const { context, flags } = built.deploy
  const { project, record, copy } = built.definition
  const earlier = record?.Checkout?.Inputs ?? []
  const inputs = [...buildInputs(built), ...mountInputs(built, layout)]
  const namesOf = ({ envFiles }: Input, isSent: boolean): string[] =>
    envFiles.flatMap((file) => (file.isSent === isSent ? file.name : []))
  // A record of 0.9.0 does not list the files, and that version has sent all.
  const deployedOf = (input: Input): readonly string[] =>
    earlier.find(({ Name }) => Name === input.Name)?.EnvFiles ??
    (input.isDeployed ? input.envFiles.map(({ name }) => name) : [])
  const lostOf = (input: Input): string[] =>
    deployedOf(input).filter(
      (name) => namesOf(input, false).includes(name) || !existsSync(join(project.directory, name)),
    )
  const replaced = context.hasStoredVariables && !copy ? inputs.filter(({ result }) => result === 'replaced') : []
  const remaining = new Set([
    ...Object.keys({ ...project.services, ...project.disabled }),
    ...(flags.services?.length ? earlier.map(({ Name }) => Name) : []),
  ])
  return {
    recorded: [
      ...inputs.map((input) => ({
        Name: input.Name,
        EnvFiles: input.result === 'kept' ? deployedOf(input) : namesOf(input, true),
        PresentPaths: input.PresentPaths,
        MissingPaths: input.MissingPaths,
      })),
      ...earlier.filter(({ Name }) => remaining.has(Name) && !inputs.some((input) => input.Name === Name)),
    ],
    omitted: [...new Set(inputs.flatMap((input) => namesOf(input, false)))],
    lost: [...new Set(replaced.flatMap(lostOf))].filter(
      (name) => !namesPath(context, flags.allowMissing, join(project.directory, name)),
    ),
  }
}

function buildInputs({ run, definition: { project, record }, translation }: BuiltProject): Input[] {
  return [...translation.buildFiles].map(([service, files]) => {
    const last = record?.Manifest.Images.find(({ Service }) => Service === service)
    const image = imageOf({ ...project, services: { ...project.disabled, ...project.services } }, service)
    const isSame = last !== undefined && run.images.built.get(image) === last.ID
    return {
      Name: service,
      ...recordedPaths(files),
      envFiles: files.envFiles,
      isDeployed: last !== undefined,
      result: isSame ? 'same' : 'replaced',
    }
  })
}

/** Returns each mounted path with its plan, and whether the stack's version has the local contents. */
function plannedPaths(
  { mounts: { files, sources } }: BuiltProject,
  layout: PlanJson,
): { readonly source: FilesSource | DataSource; readonly plan: PathPlan; readonly isLocal: boolean }[] {
  return [
    ...files.map(({ source, json }) => {
      const plan = pathPlanOf(layout, json.Repository)
      return { source, plan, isLocal: plan.Action === 'copy' || json.SameVersions.includes(plan.Version) }
    }),
    ...sources.map(({ source, json }) => {
      const plan = pathPlanOf(layout, json.Volume)
      const lacksFile = json.MissingFile !== '' || json.Parts.some(({ IsRemoved }) => IsRemoved)
      const removesFile = plan.Parts?.some(({ Action }) => Action === 'remove')
      const isWhole = !['keep', 'parts', 'take_over'].includes(plan.Action)
      return { source, plan, isLocal: isWhole || Boolean(removesFile) || (json.HasFileList && !lacksFile) }
    }),
  ]
}

function mountInputs(built: BuiltProject, layout: PlanJson): Input[] {
  const { project, record } = built.definition
  return plannedPaths(built, layout).flatMap(({ source, plan, isLocal }): Input | [] => {
    if (!source.envFiles) return []
    const last = record?.Manifest.Paths.find(({ Source }) => Source === plan.Source)
    const isSame = plan.Action === 'keep' && (plan.Kind === 'volume' || plan.Version === last?.Version)
    return {
      Name: source.displayPath,
      PresentPaths: '',
      MissingPaths: '',
      envFiles: source.envFiles.map((name) => ({
        name: relative(project.directory, join(source.path, name)),
        isSent: !source.omitted?.has(name),
      })),
      isDeployed: last !== undefined,
      result: !isLocal ? 'kept' : isSame ? 'same' : 'replaced',
    }
  })
}

/** Returns a warning for each path that the plan sends without all of its files. */
export function incompletePathWarnings(built: BuiltProject, layout: PlanJson): string[] {
  const { context, flags } = built.deploy
  const incomplete = plannedPaths(built, layout).flatMap(({ source, plan }) => {
    const missing = (source.tracked ?? []).filter(({ isCheckedOut }) => !isCheckedOut)
    const isSent = layout.Uploads.some(({ Path }) => Path === plan.Path)
    if (missing.length === 0 || !isSent || namesPath(context, flags.allowMissing, source.path)) return []
    const shown = missing.map((path) => ({ ...path, name: join(source.displayPath, path.name) }))
    return `the mount of ${source.displayPath} lacks ${notCheckedOutText(shown)}`
  })
  const compared = built.mounts.sources.flatMap(({ json }) =>
    json.ListsTrackedFiles && pathPlanOf(layout, json.Volume).Action === 'parts' ? json.Path : [],
  )
  return [
    ...incomplete,
    ...compared.map(
      (path) => `${path} has too many files to compare, so the deploy sends no change of those that git does not track`,
    ),
  ]
}

/** Returns the plan's line about the .env* files that are left out. */
export const omittedFileLines = ({ omitted }: DeployInputs): string[] =>
  omitted.length > 0
    ? [`Leave out ${nameList(omitted)}, which git ignores. To send such a file, add !NAME to .dockerignore`]
    : []
