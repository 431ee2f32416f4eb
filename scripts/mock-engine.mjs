// A mock engine: the build runs short commands against it to fill the code cache.
import { createServer } from 'node:http'

const container = {
  Id: 'a'.repeat(64),
  Names: ['/name'],
  Image: 'image',
  Command: 'command',
  Created: 1,
  State: 'running',
  Status: 'Up 1 second',
  Ports: [{ IP: '0.0.0.0', PrivatePort: 80, PublicPort: 80, Type: 'tcp' }],
  Labels: {},
  Mounts: [],
  NetworkSettings: { Networks: {} },
}

/** Listens on a socket. A list without filters has one container; one with filters has those that were created. */
export async function mockEngine(socket) {
  const made = new Map()
  const answers = {
    'GET containers/json': ({ url }) => (url.includes('filters') ? [...made.values()] : [container]),
    'POST containers/create': ({ url, body }) => {
      const Id = String(made.size + 1).padEnd(64, '0')
      const Names = [`/${new URL(url, 'http://engine').searchParams.get('name')}`]
      made.set(Id, { ...container, Id, Names, Labels: body.Labels })
      return { Id, Warnings: [] }
    },
    'GET networks': () => [],
    'GET volumes': () => ({ Volumes: [] }),
    'GET images': () => ({ Id: 'sha256:1', Config: {} }),
  }
  const server = createServer(async (request, response) => {
    let text = ''
    for await (const chunk of request) text += chunk
    const path = request.url.replace(/^\/v[\d.]+\//, '').split('?')[0]
    const exact = `${request.method} ${path}`
    const answer = answers[exact] ?? answers[`${request.method} ${path.split('/')[0]}`] ?? (() => ({ Id: 'b' }))
    if (request.method === 'DELETE') made.delete(path.split('/')[1])
    const value = answer({ url: request.url, body: text.startsWith('{') ? JSON.parse(text) : {} })
    response.setHeader('content-type', 'application/json').end(JSON.stringify(value))
  })
  await new Promise((resolve) => server.listen(socket, resolve))
  return server
}
