import { isJob, type Service, type ServiceSpec } from '../../compose/stack/index.js'
import type { Api } from '../api.js'
import type { Progress } from '../compose/progress.js'
import { createService, remove } from './retry.js'
import { StackWatcher } from './watch.js'

/** How to undo one step of a deploy: remove what was created, or restore a service's specification. */
export type Undo = { readonly what: string } & (
  | { readonly path: string }
  | { readonly spec: ServiceSpec; readonly id?: string }
)

/** Undoes the steps, the last one first, and waits until the earlier services run again. */
export async function undo(api: Api, stack: string, all: readonly Undo[], progress: Progress): Promise<void> {
  const watch = new StackWatcher(api, stack, Number.POSITIVE_INFINITY)
  const back: string[] = []
  const isService = (u: Undo): boolean => 'spec' in u || u.path.startsWith('/services/')
  for (const u of [...all.filter((x) => !isService(x)), ...all.filter(isService)].reverse()) {
    progress.report(u.what, 'Rolling back')
    if ('path' in u) await remove(api, u.path)
    else if (isJob(u.spec.Mode)) {
      // Running the previous job again would not undo what the new one did.
      progress.report(u.what, 'Skipped: jobs are not run again')
      continue
    } else {
      if (u.id) {
        const now = await api.get<Service>(`/services/${u.id}`)
        await api.post(`/services/${u.id}/update`, {
          query: { version: now.Version.Index, registryAuthFrom: 'previous-spec' },
          body: u.spec,
        })
      } else await createService(api, u.spec, {})
      back.push(u.spec.Name)
    }
    progress.report(u.what, 'Rolled back')
  }
  await Promise.all(
    back.map((name) => watch.until(name, { isNew: true, isMet: ({ is }) => is === 'running' || is === 'complete' })),
  )
}
