// A POST stores its body, a number, as a row. Like most applications it keeps its connection, and answers 500 without its database.
const { createServer } = require('node:http')
const { connect } = require('node:net')
const { setTimeout: sleep } = require('node:timers/promises')

/** The time before a request's query, and before the port opens, in ms. */
const WORK_MS = 200
const START_MS = 2000

let connection = null

/** A message of PostgreSQL's protocol. */
function message(type, body) {
  const length = Buffer.alloc(4)
  length.writeInt32BE(4 + body.length)
  return Buffer.concat([Buffer.from(type), length, Buffer.from(body)])
}

function open() {
  const socket = connect(5432, 'db')
  // One callback for each ReadyForQuery that is due. The first follows the login.
  const pending = [() => {}]
  let input = Buffer.alloc(0)
  let error = ''
  socket.write(message('', '\0\x03\0\0user\0postgres\0\0'))
  socket.on('data', (chunk) => {
    input = Buffer.concat([input, chunk])
    while (input.length >= 5 && input.length > input.readInt32BE(1)) {
      const type = String.fromCharCode(input[0])
      const end = 1 + input.readInt32BE(1)
      if (type === 'E') error = input.toString('utf8', 5, end).replaceAll('\0', ' ')
      if (type === 'Z') {
        pending.shift()(error)
        error = ''
      }
      input = input.subarray(end)
    }
  })
  socket.on('error', (caught) => {
    error = caught.message
  })
  socket.on('close', () => {
    connection = null
    for (const callback of pending) callback(error || 'connection closed')
  })
  return { socket, pending }
}

/** Resolves with the error; "" after a success. */
function query(sql) {
  connection ??= open()
  connection.socket.write(message('Q', `${sql}\0`))
  return new Promise((resolve) => connection.pending.push(resolve))
}

const server = createServer(async (request, response) => {
  const body = (await request.toArray()).join('')
  await sleep(WORK_MS)
  const error = request.method === 'POST' ? await query(`insert into posts values (${Number(body)})`) : ''
  response.writeHead(error ? 500 : 200).end(error)
})
process.on('SIGTERM', () => process.exit(0))
setTimeout(() => server.listen(3000), START_MS)
