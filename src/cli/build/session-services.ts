import { connect } from 'node:net'
import type { Readable } from 'node:stream'
import { Auth, Bytes, Content, FileSend, FileSync, Secrets, SSH, Upload } from '#proto/buildkit'
import { type CallHandlers, type Headers, type IncomingCall, unaryHandler } from '../../buildkit/wire/call-server.js'
import { sendFiles } from '../../buildkit/wire/send-files.js'
import { notFound } from '../../common/errors.js'
import { credentials, HUB } from '../registry-auth.js'
import { excludePatterns } from './exclude-patterns.js'
import { readBlob, writeBlob } from './oci-layout.js'
import type { Output } from './outputs.js'
import { walkDirectory } from './send-directory.js'

/** The resources that a session provides to a build. */
export interface SessionResources {
  /** Local directories, by the names that the daemon requests. */
  readonly folders: ReadonlyMap<string, string>
  /** Patterns of files that are never sent from those directories. */
  readonly excludes?: readonly string[]
  readonly secrets: ReadonlyMap<string, () => Uint8Array>
  /** The sockets of SSH agents, by id. */
  readonly agents: ReadonlyMap<string, string>
  /** Data from standard input, by URL path. */
  readonly uploads: ReadonlyMap<string, Readable>
  readonly outputs: readonly Output[]
  /** OCI layout directories, by content store id. */
  readonly layouts: ReadonlyMap<string, string>
}

/** The values of a header. Those that a header cannot hold are escaped, which a second header says. */
function valuesOf(headers: Headers, name: string): readonly string[] {
  const values = headers(name)
  return headers(`${name}-encoded`)[0] === '1' ? values.map(decodeURIComponent) : values
}

const HUB_HOSTS = new Set(['docker.io', 'index.docker.io', 'registry-1.docker.io'])

/** The session services that the client offers, by method path. Unused ones are omitted. */
export function clientServices(o: SessionResources): CallHandlers {
  const handlers = new Map<string, (call: IncomingCall) => Promise<void>>()
  const offer = (path: string, handler: (call: IncomingCall) => Promise<void>): void => void handlers.set(path, handler)
  offer(FileSync.DiffCopy.path, async (call) => {
    const [name = ''] = valuesOf(call.headers, 'dir-name')
    const root = o.folders.get(name)
    if (root === undefined) throw notFound('noFolder', `no access allowed to dir "${name}"`)
    const selection = {
      include: valuesOf(call.headers, 'include-patterns'),
      exclude: [...valuesOf(call.headers, 'exclude-patterns'), ...excludePatterns(root, o.excludes ?? [])],
      follow: valuesOf(call.headers, 'followpaths'),
    }
    await sendFiles(call.as(FileSync.DiffCopy), walkDirectory(root, selection), () => {})
  })
  offer(
    Auth.Credentials.path,
    unaryHandler(Auth.Credentials, ({ host }) => {
      const own = credentials(HUB_HOSTS.has(host) ? HUB : host)
      if (!own) return {}
      return own.identitytoken
        ? { username: '', secret: own.identitytoken }
        : { username: own.username ?? '', secret: own.password ?? '' }
    }),
  )
  if (o.secrets.size > 0)
    offer(
      Secrets.GetSecret.path,
      unaryHandler(Secrets.GetSecret, ({ id }) => {
        const read = o.secrets.get(id)
        if (!read) throw notFound('noSecret', `secret ${id} not found`)
        return { data: read() }
      }),
    )
  if (o.agents.size > 0) {
    const agent = (id: string): string => {
      const socket = o.agents.get(id || 'default')
      if (socket === undefined) throw notFound('noAgent', `unset ssh forward key ${id || 'default'}`)
      return socket
    }
    offer(
      SSH.CheckAgent.path,
      unaryHandler(SSH.CheckAgent, ({ id }) => {
        agent(id)
        return {}
      }),
    )
    offer(SSH.ForwardAgent.path, (call) => forward(call, agent(call.headers('buildkit.ssh.id')[0] ?? '')))
  }
  if (o.uploads.size > 0)
    offer(Upload.Pull.path, async (call) => {
      const path = call.headers('urlpath')[0] ?? ''
      const body = o.uploads.get(path)
      if (!body) throw notFound('noUpload', `upload ${path} not found`)
      const out = call.as(Upload.Pull)
      for await (const data of body) await out.send(Bytes.create({ data: data as Buffer }))
    })
  if (o.layouts.size > 0) {
    const layout = (call: IncomingCall): string => {
      const name = call.headers('buildkit-attachable-store-id')[0] ?? ''
      const root = o.layouts.get(name)
      if (root === undefined) throw notFound('noLayout', `content store "${name}" not found`)
      return root
    }
    offer(Content.Read.path, (call) => readBlob(call, layout(call)))
    offer(Content.Write.path, (call) => writeBlob(call, layout(call)))
  }
  if (o.outputs.length > 0)
    offer(FileSend.DiffCopy.path, async (call) => {
      const index = Number(call.headers('buildkit-attachable-exporter-id')[0] ?? 0)
      const output = o.outputs[index]
      if (!output?.take) throw notFound('noOutput', `no destination for output ${index}`)
      await output.take(call)
    })
  return handlers
}

/** Connects a call with an SSH agent. */
async function forward(incoming: IncomingCall, path: string): Promise<void> {
  const call = incoming.as(SSH.ForwardAgent)
  const socket = connect(path)
  const there = async (): Promise<void> => {
    for await (const messages of call) for (const { data } of messages) socket.write(data)
    socket.end()
  }
  const back = async (): Promise<void> => {
    for await (const data of socket) await call.send(Bytes.create({ data: data as Buffer }))
    call.end()
  }
  try {
    await Promise.all([there(), back()])
  } finally {
    socket.destroy()
  }
}
