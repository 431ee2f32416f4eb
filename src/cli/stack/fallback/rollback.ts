import { runsOnce, type ServiceSpec } from '../../../compose/stack/index.js'
import type { Progress } from '../../compose/progress.js'
import { createService, remove } from '../retry.js'
import { convergeService } from './converge.js'
import type { OwnChanges } from './own-changes.js'
import type { StackWatcher } from './watch.js'

/** How to undo one step of a deploy: remove what was created, or restore a service's specification. */
export type Undo = { readonly what: string } & (
  | { readonly path: string }
  | { readonly spec: ServiceSpec; readonly id?: string }
)

/** Undoes the steps, the last one first, and waits until the earlier services run again. @throws Superseded */
export async function undo(
  modules: { readonly api: OwnChanges; readonly watch: StackWatcher; readonly progress: Progress },
  all: readonly Undo[],
): Promise<void> {
  const { api, progress } = modules
  await api.checkAll()
  const restored = new Map<string, ServiceSpec>()
  const isService = (u: Undo): boolean => 'spec' in u || u.path.startsWith('/services/')
  for (const u of [...all.filter((x) => !isService(x)), ...all.filter(isService)].reverse()) {
    progress.report(u.what, 'Rolling back')
    const onWait = (why: string): void => progress.report(u.what, `Waiting: ${why}`)
    if ('path' in u) {
      if (isService(u)) await api.checked(u.path)
      await remove(api, u.path, onWait)
      progress.report(u.what, 'Rolled back')
    } else if (runsOnce(u.spec)) {
      // Running the previous job again would not undo what the new one did.
      progress.report(u.what, 'Skipped: jobs are not run again')
    } else {
      if (u.id) {
        const now = await api.checked(`/services/${u.id}`)
        await api.post(`/services/${u.id}/update`, {
          query: { version: now.Version.Index, registryAuthFrom: 'previous-spec' },
          body: u.spec,
        })
      } else await createService(api, u.spec, {}, onWait)
      restored.set(u.what, u.spec)
    }
  }
  await Promise.all(
    [...restored].map(async ([what, spec]) => {
      await convergeService(modules, { do: 'create', spec: { ...spec, UpdateConfig: { Monitor: 0 } } })
      progress.report(what, 'Rolled back')
    }),
  )
}
