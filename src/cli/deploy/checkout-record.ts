// Describes the local files of a checkout for the project's record (docs/internals/projects.md, "Other checkouts").
import { resolve } from 'node:path'
import type { CheckoutJson } from '../../common/api/project-plan.js'
import { variableDigest } from '../../common/rules/variable-digest.js'
import { swarmServiceName } from '../../compose/translate/index.js'
import type { DeployInputs } from './deploy-inputs.js'
import { isTrackedFile } from './git.js'
import { fileDigests } from './local-settings.js'
import type { BuiltProject } from './prepared-deploy.js'

/** Returns the fields of the request that need a plan with `RecordsLocalFiles`. */
export function describeLocalFiles(built: BuiltProject, inputs: DeployInputs): Partial<CheckoutJson> {
  const { deploy, checkout, settings, definition, translation } = built
  const { context } = deploy
  const { record, manifest, project, copy } = definition
  // The checkout may have the setting again in its next deploy.
  const earlier = checkout.role === 'last' ? record?.Checkout : undefined
  const leftOut = (now: readonly string[], before: readonly string[] | undefined, read: readonly string[]): string[] =>
    [...new Set([...now, ...(before ?? [])])].filter((name) => !read.includes(name))
  const envFile = context.hasStoredVariables
    ? []
    : [...context.projectFiles().fileVariables].filter(([path]) => context.isEnvFile(path))
  return {
    HasLocalFiles: true,
    GitRoots: checkout.roots.length > 0 ? checkout.roots : (record?.Checkout?.GitRoots ?? []),
    LeftOutFiles: leftOut(settings.leftOut.files, earlier?.LeftOutFiles, manifest.Files),
    LeftOutProfiles: leftOut(settings.leftOut.profiles, earlier?.LeftOutProfiles, project.profiles),
    EarlierProfiles: earlierProfiles(built),
    PrivateImages: translation.privateImages,
    Inputs: inputs.recorded,
    FileDigests: fileDigests(
      context,
      manifest.Files.slice(1).filter((path) => path !== manifest.ShoalFile),
    ),
    // Without git, the file may be one that the project's repository has.
    UntrackedFiles:
      checkout.hasGit && !copy
        ? settings.local.files.filter(
            (path) => manifest.Files.includes(path) && !isTrackedFile(resolve(project.directory, path)),
          )
        : [],
    EnvFileDigests: Object.fromEntries(
      envFile.flatMap(([, variables]) => [...variables].map(([name, value]) => [name, variableDigest(name, value)])),
    ),
  }
}

/** Returns the profiles of earlier deploys that this one lacks, and whose services it keeps. */
function earlierProfiles({ definition: { project, record }, mounts }: BuiltProject): string[] {
  const deployed = new Set(mounts.deployed.services.map(({ Spec }) => Spec.Name))
  const kept = Object.entries(project.disabled).flatMap(([key, { profiles = [] }]) =>
    deployed.has(swarmServiceName(project, key)) ? profiles : [],
  )
  const earlier = [...(record?.Manifest.Profiles ?? []), ...(record?.Checkout?.EarlierProfiles ?? [])]
  return [...new Set(earlier)].filter((name) => kept.includes(name) || (name === '*' && kept.length > 0))
}
