import { lstatSync } from 'node:fs'
import { PassThrough } from 'node:stream'
import { pack } from 'tar-stream'
import { runHooks } from '../../compose/executor/hooks.js'
import type { Change } from '../../compose/watch.js'
import type { Api } from '../api.js'
import { packPath } from '../container/copy.js'

const ONE = { isPacked: () => true, isEntered: () => false, owner: { uid: 0, gid: 0 } }

/**
 * Copies changed files into a container, and removes those that no longer exist here. They belong to the container's
 * user.
 */
export async function sync(api: Api, container: string, changes: readonly Change[]): Promise<void> {
  const isHere = (c: Change): boolean => lstatSync(c.from, { throwIfNoEntry: false })?.isDirectory() === false
  const here = changes.filter(isHere)
  const gone = changes.filter((c) => !lstatSync(c.from, { throwIfNoEntry: false }))
  if (gone.length > 0) await runHooks(api, [{ command: ['rm', '-rf', '--', ...gone.map((c) => c.to)] }], container)
  if (here.length === 0) return
  const tar = pack()
  const packing = async (): Promise<void> => {
    for (const c of here) await packPath(tar, c.from, c.to.slice(1), { bytes: 0 }, ONE)
    tar.finalize()
  }
  const body = tar.pipe(new PassThrough())
  tar.on('error', (e) => body.destroy(e))
  packing().catch((e: Error) => tar.destroy(e))
  await api.put(`/containers/${container}/archive`, {
    query: { path: '/', copyUIDGID: true },
    headers: { 'Content-Type': 'application/x-tar' },
    stream: body,
  })
}
