// Installs the wanted versions of a task's volumes before it starts (docs/internals/project-data.md).
import type { Task } from '#proto'
import { conflict } from '../../common/index.js'
import { labelledVersion } from '../../common/rules/source-label.js'
import type { VolumeSources } from '../../runtime/index.js'
import type { VolumeState } from './volume-state.js'

export interface SourceGateModules {
  readonly state: VolumeState
  readonly sources: Pick<VolumeSources, 'ensureSubpath' | 'install' | 'users'>
  /** The container behind a mount; null for other users. A standalone container has no task. */
  readonly userOf: (user: string, name: string) => { readonly name: string; readonly taskId: string | null } | null
}

/** Waits until the volumes' earlier tasks have stopped, if a version has to be installed. The leader stops them. */
export async function installSources(
  { state, sources, userOf }: SourceGateModules,
  task: Task,
  signal: AbortSignal,
): Promise<void> {
  for (const { source: name, volumeLabels, volumeSubpath } of task.spec?.container?.mounts ?? []) {
    const containers = () => sources.users(name).flatMap((user) => userOf(user, name) ?? [])
    // An earlier daemon may have started the task.
    if (containers().some(({ taskId }) => taskId === task.id)) continue
    if (labelledVersion(volumeLabels)) await state.until(() => state.isSynced, signal)
    for (;;) {
      const volume = state.byName(name)
      if (!volume?.source) break
      const earlierUsers = sources.users(name)
      const owner = { volumeId: volume.id, generation: volume.generation }
      if (await sources.install({ name, id: volume.source.version, owner })) break
      const standalone = containers().find(({ taskId }) => taskId === null)
      if (standalone)
        throw conflict(
          'volumeInUse',
          `volume ${name} cannot get its new files while container ${standalone.name} uses it: stop that container`,
        )
      await state.until(
        () => state.byName(name) !== volume || !sources.users(name).some((user) => earlierUsers.includes(user)),
        signal,
      )
    }
    if (labelledVersion(volumeLabels) && volumeSubpath !== '') await sources.ensureSubpath(name, volumeSubpath)
  }
}
