import { existsSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { type Project, withoutUnused } from '../../compose/index.js'
import type { Context } from '../compose/context.js'

/** The file with a project's settings for the swarm, which `shoal protect` writes. */
export const SHOAL_FILE = 'compose.shoal.yaml'

/** The path of the project's compose.shoal.yaml, beside its first Compose file. It need not exist. */
export function shoalFilePath(context: Context): string {
  const { files, directory } = context.projectFiles()
  const first = files.find((file) => file !== '-')
  return join(first ? dirname(first) : directory, SHOAL_FILE)
}

/** Reads a project as `compose` does, and then its compose.shoal.yaml. */
export function loadDeployedProject(context: Context): Project {
  const { files } = context.projectFiles()
  const last = shoalFilePath(context)
  const all = files.length > 0 && existsSync(last) ? [...files.filter((file) => file !== last), last] : files
  const project = context.fullProject({ files: all })
  // Labels can refer to secrets and configs that no service mounts, such as a domain's certificate.
  return { ...withoutUnused(project), secrets: project.secrets, configs: project.configs }
}
