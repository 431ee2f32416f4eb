// A program: receives the files that whoever listens on a socket sends, with the layer tool and the directory given.
import { connect } from 'node:net'
import { join } from 'node:path'
import { updateFiles } from '../../src/buildkit/client/receive-files.js'
import { ClientConnection } from '../../src/buildkit/wire/connection.js'
import { LayerTool } from '../../src/runtime/index.js'

const [socket, tool, into] = process.argv.slice(2) as [string, string, string]
const connection = new ClientConnection(connect(socket))
let bytes = 0
const copy = { before: null, open: async () => ({ into, list: join(into, 'list') }) }
await updateFiles(connection, { 'dir-name': 'context' }, new LayerTool(tool), copy, {
  scratchDir: into,
  signal: new AbortController().signal,
  onBytes: (n) => {
    bytes += n
  },
})
connection.close()
console.log(bytes)
