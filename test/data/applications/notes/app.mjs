// The client of an application that is built from its project's directory. A record is a line in a file.
async function request(http, method, path) {
  const { status, text } = await http(method, path)
  if (status !== 200) throw new Error(`${method} ${path}: ${status} ${text.slice(0, 100)}`)
  return text
}

export default {
  service: 'web',
  port: 3000,
  setting: ['LOG_LEVEL', 'warning'],
  setUp: (http) => request(http, 'GET', '/'),
  async read(http) {
    if (!(await request(http, 'GET', '/')).includes('Notes')) throw new Error('GET /: not the front page')
  },
  async write(http, _state, record) {
    if ((await request(http, 'POST', `/cgi-bin/records?${record}`)) !== 'stored\n') throw new Error('not stored')
  },
  stored: async (http) => (await request(http, 'GET', '/cgi-bin/records')).split('\n').filter(Boolean).map(Number),
}
