import { existsSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { SHOAL_FILE } from '../../common/rules/project-labels.js'
import { type Project, withoutUnused } from '../../compose/index.js'
import { Exit } from '../command.js'
import type { Context } from '../compose/context.js'
import { withTestService } from './test-service.js'

export { SHOAL_FILE }

const SPELLINGS = [SHOAL_FILE, 'compose.shoal.yml', 'docker-compose.shoal.yaml', 'docker-compose.shoal.yml']
/** The patterns that keep compose.shoal.yaml out of a deploy's builds, so that a change of protection makes no new image. */
export const SHOAL_FILE_PATTERNS: readonly string[] = SPELLINGS.map((name) => `**/${name}`)

/** Returns the path of the project's compose.shoal.yaml, beside its first Compose file. It need not exist. */
export function shoalFilePath(context: Context): string {
  const { files, directory } = context.projectFiles()
  const first = files.find((file) => file !== '-')
  const path = join(first ? dirname(first) : directory, SHOAL_FILE)
  const existing = SPELLINGS.map((name) => join(dirname(path), name)).filter((file) => existsSync(file))
  if (existing.length > 1) throw new Exit(1, `the project has ${existing.join(' and ')}: merge them into one`)
  return existing[0] ?? path
}

/** Reads a project as `compose` does, and then its compose.shoal.yaml. `useStoredEnv` comes before it. */
export function loadDeployedProject(context: Context): Project {
  context.findPathsBehindLink()
  const { files } = context.projectFiles()
  const last = shoalFilePath(context)
  const all = files.length > 0 && existsSync(last) ? [...files.filter((file) => file !== last), last] : files
  return withoutUnusedResources(context.fullProject({ files: all }))
}

/**
 * Returns the project without its unused networks and volumes. Secrets and configs stay, since labels can refer to ones
 * that no service mounts, such as a domain's certificate.
 */
const withoutUnusedResources = (project: Project): Project => ({
  ...withoutUnused(project),
  secrets: project.secrets,
  configs: project.configs,
})

/** Reads a project as it will be once its compose.shoal.yaml has this text, and repeats no warnings. */
export function loadWithShoalText(context: Context, text: string): Project {
  const last = shoalFilePath(context)
  const files = [...context.projectFiles().files.filter((file) => file !== last), last]
  const read = (path: string): Uint8Array | null => (path === last ? Buffer.from(text) : context.files.read(path))
  const project = context.fullProject({ files, warn: () => {} }, { ...context.files, read })
  return withoutUnusedResources(withTestService(project))
}

/** Reads a project as it is without its compose.shoal.yaml, and repeats no warnings. */
export function loadWithoutShoalFile(context: Context): Project {
  const last = shoalFilePath(context)
  return context.fullProject({ files: context.projectFiles().files.filter((file) => file !== last), warn: () => {} })
}
