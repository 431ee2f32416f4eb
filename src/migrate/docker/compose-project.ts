import { join } from 'node:path'
import { COMPOSE_PROJECT_LABEL, type DockerdProject } from '../../common/api/compose-host.js'
import { ShoalError } from '../../common/errors.js'
import { listIfExists, readJson, stringMap } from '../files.js'
import type { ContainerRecord } from './containers.js'
import { findDockerRoot } from './data-root.js'
import { isContainerProcess } from './processes.js'

/** Looks for a Compose project in dockerd's data root, without calling dockerd. Null if it has nothing of it. */
export async function findDockerdProject(project: string, from: string | null = null): Promise<DockerdProject | null> {
  const root = await dataRoot(from)
  if (root === null) return null
  const volumes = new Set((await listIfExists(join(root, 'volumes'))).filter((name) => name.startsWith(`${project}_`)))
  const found = { Containers: 0, IsRunning: false }
  for (const id of await listIfExists(join(root, 'containers'))) {
    // dockerd skips a damaged record too.
    const json = await readJson(join(root, 'containers', id, 'config.v2.json')).catch(() => null)
    const record = json as Partial<ContainerRecord> | null
    if (!record || stringMap(record.Config?.Labels)?.[COMPOSE_PROJECT_LABEL] !== project) continue
    found.Containers++
    found.IsRunning ||= await isContainerProcess(record.State?.Pid ?? 0, id)
    for (const { Name } of Object.values(record.MountPoints ?? {})) if (Name) volumes.add(Name)
  }
  return found.Containers + volumes.size > 0 ? { ...found, Volumes: [...volumes] } : null
}

async function dataRoot(from: string | null): Promise<string | null> {
  try {
    return (await findDockerRoot(from)).path
  } catch (caught) {
    const { code, fields } = ShoalError.from(caught)
    if (code === 'noDockerRoot') return null
    if (code === 'usernsRemap') return String(fields.remappedPath)
    throw caught
  }
}
