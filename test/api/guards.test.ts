// Who may talk to the API, and what those who judge requests are shown.
import { request } from 'node:http'
import type { AddressInfo } from 'node:net'
import test, { type ExecutionContext } from 'ava'
import type { Authorizer } from '../../src/api/index.js'
import type { Logger } from '../../src/common/log.js'
import { ask, listen, message, serve } from './serve.js'

const access = { origins: ['https://console.example:9000'], names: ['box'] }

/** Status of a GET over TCP with these headers and no others. */
async function open(
  t: ExecutionContext,
): Promise<(headers: Record<string, string>, method?: string) => Promise<number>> {
  const server = await listen(t, { facts: { web: access } }, { host: '127.0.0.1', port: 0 })
  const { port } = server.address() as AddressInfo
  return (headers, method = 'GET') =>
    new Promise((resolve, reject) => {
      request({ host: '127.0.0.1', port, path: '/_ping', method, headers }, (res) => {
        res.resume().on('end', () => resolve(res.statusCode!))
      })
        .on('error', reject)
        .end()
    })
}

test('an open port serves programs by any name, and web pages only by names of its own and of origins that were named', async (t) => {
  const status = await open(t)
  const browser = { 'accept-language': 'en' }
  for (const [headers, wanted, what] of [
    [{ host: 'any.name:2375' }, 200, 'a program'],
    [{ host: 'any.name:2375', 'accept-language': '*', 'sec-fetch-mode': 'cors' }, 200, "Node's fetch"],
    [{ host: '127.0.0.1:2375', origin: 'http://127.0.0.1:2375' }, 200, "a program's websocket"],
    [{ ...browser, host: 'localhost:2375' }, 200, 'typed by hand'],
    [{ ...browser, host: '[::1]:2375' }, 200, 'typed by hand'],
    [{ ...browser, host: 'BOX:2375' }, 200, 'by the name of the host'],
    [{ ...browser, host: 'localhost:2375', origin: 'https://console.example:9000' }, 200, 'a page that was let in'],
    [{ ...browser, host: 'localhost:2375', origin: 'https://console.example' }, 403, 'its neighbour'],
    [{ ...browser, host: '127.0.0.1:2375', origin: 'http://evil.example' }, 403, 'a page elsewhere'],
    [{ ...browser, host: '127.0.0.1:2375', origin: 'null' }, 403, 'a page without an origin'],
    [{ ...browser, host: '127.0.0.1:2375', 'sec-fetch-site': 'cross-site' }, 403, 'an image of a page elsewhere'],
    [
      { ...browser, host: 'evil.example:2375', origin: 'http://evil.example:2375' },
      403,
      'a name that was bent to here',
    ],
    [{ ...browser, host: 'evil.example:2375' }, 403, 'a name that was bent to here, without an origin'],
  ] as const)
    t.is(await status(headers), wanted, `${what}: ${JSON.stringify(headers)}`)
  t.is(await status({ ...browser, host: '127.0.0.1', origin: 'http://evil.example' }, 'OPTIONS'), 403)
})

test('what is logged of a failed request has no passwords', async (t) => {
  const said: string[] = []
  const log = (text: string, data?: object): void => void said.push(`${text} ${JSON.stringify(data)}`)
  const logger = { error: log, warn: log, info: log, debug: log } as unknown as Logger
  const list = (): never => {
    throw new Error('broken')
  }
  const socket = await serve(t, { logger, containers: { list } })
  t.is((await ask(socket, 'GET', '/containers/json?buildargs=%7B%22TOKEN%22%3A%22s3cret%22%7D')).status, 500)
  t.is((await ask(socket, 'GET', '/containers/json?limit=s3cret')).status, 400)
  t.is(said.length, 2, said.join('\n'))
  for (const line of said) {
    t.regex(line, /containers\/json/)
    t.notRegex(line, /\?/)
  }
})

test('authorization plugins see exactly what the engine obeys', async (t) => {
  const shown: string[] = []
  const headers: object[] = []
  const guard: Authorizer = {
    name: 'guard',
    async call(method, question) {
      const { RequestBody = '', RequestHeaders } = question as { RequestBody?: string; RequestHeaders: object }
      if (method === 'AuthZPlugin.AuthZReq') {
        shown.push(Buffer.from(RequestBody, 'base64').toString())
        headers.push(RequestHeaders)
      }
      return { Allow: true }
    },
  }
  const obeyed: { HostConfig: { Privileged?: boolean } }[] = []
  const create = async (body: (typeof obeyed)[0]): Promise<object> => {
    obeyed.push(body)
    return { id: 'c1', warnings: [] }
  }
  const socket = await serve(t, { authorizers: [guard], containers: { create } })
  const post = (body: string, type?: string) => ask(socket, 'POST', '/containers/create', body, type)
  const privileged = '{"Image":"x","HostConfig":{"Privileged":true}}'
  for (const type of ['application/json', 'text/json', 'Application/JSON; charset=utf-8'])
    t.deepEqual([(await post(privileged, type)).status, shown.at(-1)], [201, privileged], type)
  const large = `{"Labels":{"a":"${'x'.repeat(3 * 1024 * 1024)}"},"Image":"x"}`
  t.deepEqual([(await post(large)).status, shown.at(-1)?.length], [201, large.length])
  // Twice the same field: parsers differ in which one counts.
  t.is((await post('{"Image":"x","HostConfig":{"Privileged":false},"HostConfig":{"Privileged":true}}')).status, 201)
  t.deepEqual([shown.at(-1), obeyed.at(-1)?.HostConfig.Privileged], [privileged, true])
  const before = obeyed.length
  for (const other of ['privileged', 'PRIVILEGED']) {
    const answer = await post(`{"Image":"x","HostConfig":{"Privileged":true,"${other}":false}}`)
    t.is(answer.status, 400)
    t.regex(message(answer), new RegExp(`"${other}" and "Privileged" are the same field`))
  }
  t.is((await post('{"Image":"x","HostConfig":{"Binds":[],"bindſ":["/:/h"]}}')).status, 400)
  t.is(obeyed.length, before)
  await ask(socket, 'POST', '/auth', '{"password":"s3cret"}')
  t.is(shown.at(-1), '')
  await ask(socket, 'POST', '/shoal/stacks/shop/env', '{"Set":[{"Name":"A","Value":"s3cret"}]}')
  t.is(shown.at(-1), '')
  await new Promise((resolve) => {
    const unlocking = { 'X-Shoal-Unlock-Key': 's3cret', 'X-Other': 'shown' }
    request({ socketPath: socket, path: '/_ping', headers: unlocking }, (r) => r.resume().on('end', resolve)).end()
  })
  t.like(headers.at(-1), { 'X-Other': 'shown' })
  t.notRegex(JSON.stringify(headers), /s3cret/)
})
