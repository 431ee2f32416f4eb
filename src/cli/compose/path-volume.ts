// Finds the volume that `shoal deploy` has made of a project's path.
import { homedir } from 'node:os'
import { resolve } from 'node:path'
import type { ClusterVolumeListJson } from '../../common/api/cluster-volume.js'
import { printable } from '../../common/printable.js'
import { HOST_PATH_LABEL, PATH_LABEL } from '../../common/rules/project-labels.js'
import { type Cli, Exit } from '../command.js'
import { Context } from './context.js'
import { stableName } from './stable-name.js'

/** Returns the name of the volume that has a path of the working directory's project. @throws Exit if there is none */
export async function volumeOfPath(cli: Cli, path: string): Promise<string> {
  const context = new Context(cli, () => ({ ansi: 'auto', progress: 'auto' }))
  if (context.projectFiles().files.length === 0)
    throw new Exit(1, `${printable(path)} is a path: run the command in its project's directory, or name the volume`)
  await context.keepResolvedDirectory()
  const [name, { directory }] = [context.projectName(), context.projectFiles()]
  const { Volumes } = await (await cli.api()).get<ClusterVolumeListJson>('/shoal/volumes')
  const paths = Volumes.flatMap(({ Name, Labels }) => {
    const shown = (Labels[PATH_LABEL] ?? Labels[HOST_PATH_LABEL])?.replace(/(?<=.)\/$/, '')
    // A restored copy has the labels of its source under another name.
    return shown && Name === `${name}_${stableName(shown)}` ? { volume: Name, shown } : []
  })
  const wanted = resolve(context.workingDirectory, path)
  const found = paths.find(({ shown }) => resolve(directory, shown.replace(/^~/, homedir)) === wanted)
  if (found) return found.volume
  const others = paths.length > 0 ? `its volumes have ${paths.map(({ shown }) => shown).join(', ')}` : ''
  throw new Exit(
    1,
    printable(`project ${name} has no volume for ${path}: ${others || 'see `shoal volume ls --cluster`'}`),
  )
}
