// Installs the wanted versions of a task's volumes before it starts (docs/internals/project-data.md).

import type { Task } from '#proto'
import { type Clock, conflict } from '../../common/index.js'
import { HOST_PATH_LABEL } from '../../common/rules/project-labels.js'
import { labelledVersion } from '../../common/rules/source-label.js'
import type { VolumeSources } from '../../runtime/index.js'
import { SOURCE_WAIT_MS } from './options.js'
import type { SourceInstaller } from './source-installer.js'
import type { VolumeState } from './volume-state.js'

export interface SourceGateModules {
  readonly state: VolumeState
  readonly clock: Clock
  readonly installer: Pick<SourceInstaller, 'install'>
  readonly sources: Pick<VolumeSources, 'ensureSubpath' | 'users'>
  /** The container behind a mount; null for other users. A standalone container has no task. */
  readonly userOf: (user: string, name: string) => { readonly name: string; readonly taskId: string | null } | null
}

/**
 * Waits until the volumes' earlier tasks have stopped, if a version has to be installed. The leader stops them, and their
 * stop timeout limits the wait. @throws conflict `volumeInUse` with the name of any other user
 */
export async function installSources(
  { state, clock, installer, sources, userOf }: SourceGateModules,
  task: Task,
  signal: AbortSignal,
): Promise<void> {
  for (const { source: name, volumeLabels, volumeSubpath } of task.spec?.container?.mounts ?? []) {
    const containers = () => sources.users(name).flatMap((user) => userOf(user, name) ?? [])
    // An earlier daemon may have started the task.
    if (containers().some(({ taskId }) => taskId === task.id)) continue
    if (labelledVersion(volumeLabels)) await state.until(() => state.isSynced, signal)
    let deadlineMs = clock.monotonic() + SOURCE_WAIT_MS
    for (;;) {
      const volume = state.byName(name)
      if (!volume?.source) break
      const earlierUsers = sources.users(name)
      if (await installer.install(volume)) break
      const standalone = containers().find(({ taskId }) => taskId === null)
      if (standalone) throw inUse(name, `container ${standalone.name}`, 'stop that container')
      if (clock.monotonic() >= deadlineMs) {
        const running = containers().find(({ taskId }) => state.wantedTasks.has(taskId!))
        if (running) throw inUse(name, `task ${running.name}`, 'restart its service')
        const other = sources.users(name).find((user) => userOf(user, name) === null)
        if (other) throw inUse(name, `"${other}"`, 'wait until that operation has ended')
        deadlineMs = clock.monotonic() + SOURCE_WAIT_MS
      }
      let isLate = false
      const timer = clock.after(Math.max(0, deadlineMs - clock.monotonic()), () => {
        isLate = true
        state.changed.emit()
      })
      const hasChanged = (): boolean =>
        isLate || state.byName(name) !== volume || !sources.users(name).some((user) => earlierUsers.includes(user))
      await state.until(hasChanged, signal).finally(() => timer.cancel())
    }
    if ((labelledVersion(volumeLabels) || HOST_PATH_LABEL in volumeLabels) && volumeSubpath !== '')
      await sources.ensureSubpath(name, volumeSubpath)
  }
}

const inUse = (volume: string, user: string, remedy: string): Error =>
  conflict('volumeInUse', `volume ${volume} cannot get its new files while ${user} uses it: ${remedy}`)
