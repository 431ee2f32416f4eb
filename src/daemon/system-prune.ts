import type { CleanUp } from '#proto'
import type { Api } from '../api/index.js'
import { ShoalError } from '../common/index.js'

/** Does what `shoal system prune --force` does, on this host. Resolves with the number of bytes that it has freed. */
export async function systemPrune(api: Pick<Api, 'post'>, { all, volumes, filters }: CleanUp): Promise<number> {
  const wanted: Record<string, string[]> = {}
  for (const text of filters) {
    const [name = '', value = ''] = text.split(/=(.*)/s)
    wanted[name] = [...(wanted[name] ?? []), value]
  }
  const filter = (more: Record<string, string[]> = {}) => ({ filters: JSON.stringify({ ...wanted, ...more }) })
  const steps: readonly (readonly [path: string, query: Record<string, string>])[] = [
    ['/containers/prune', filter()],
    ['/networks/prune', filter()],
    ...(volumes ? [['/volumes/prune', filter()] as const] : []),
    ['/images/prune', filter({ dangling: [all ? 'false' : 'true'] })],
    ['/build/prune', { ...filter(), all: String(all) }],
  ]
  let bytes = 0
  for (const [i, [path, query]] of steps.entries()) {
    const done = (await api.post(path, query).catch((caught: unknown) => {
      if (i === 0) throw caught
      const { kind, code, message } = ShoalError.from(caught)
      const pruned = steps.slice(0, i).map(([earlier]) => earlier.split('/')[1])
      throw new ShoalError(
        kind,
        code,
        `${message} (already pruned: ${pruned.join(', ')}, which has freed ${bytes} bytes)`,
      )
    })) as { SpaceReclaimed?: number } | null
    bytes += done?.SpaceReclaimed ?? 0
  }
  return bytes
}
