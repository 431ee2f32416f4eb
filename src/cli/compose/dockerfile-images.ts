// Finds the images that a Dockerfile uses, without a build. Pure.

const HEREDOC = /<<-?(["']?)([A-Za-z_][\w.-]*)\1/g
const VARIABLE = /\$(?:(\w+)|\{(\w+)(?::-([^${}]*))?\})/g
const REMOTE_SOURCE = /(^|[\s"])([a-z+]+:\/\/|git@)/

/**
 * Returns the names after FROM, `COPY --from` and `RUN --mount` that are no stages. Returns null if the file has inputs
 * that only a build can find: an ADD of a URL, or a name with a variable that is not a plain global ARG.
 */
export function imagesOfDockerfile(text: string, args: Readonly<Record<string, string | undefined>>): string[] | null {
  const { images, isComplete } = scanDockerfile(text, args)
  return isComplete ? images : null
}

/** Returns those names as far as they are known, and whether they are all of the file's inputs from outside. */
export function scanDockerfile(
  text: string,
  args: Readonly<Record<string, string | undefined>>,
): { readonly images: string[]; readonly isComplete: boolean } {
  let isComplete = !/^#\s*escape\s*=/im.test(text)
  const globals = new Map<string, string | undefined>()
  const expand = (word: string): string =>
    word
      .replace(/["']/g, '')
      .replace(VARIABLE, (whole, plain, braced, otherwise) => globals.get(plain ?? braced) || (otherwise ?? whole))
  const stages = new Set(['scratch'])
  const images = new Set<string>()
  const sources: string[] = []
  let isGlobal = true
  for (const line of instructionsOf(text)) {
    const [keyword = '', ...words] = line.split(/\s+/)
    const instruction = keyword.toUpperCase()
    if (instruction === 'ARG' && isGlobal)
      for (const word of words) {
        const [name = '', value] = word.split(/=(.*)/)
        globals.set(name, args[name] ?? (value === undefined ? globals.get(name) : expand(value)))
      }
    else if (instruction === 'FROM') {
      const [base = '', , stage] = words.filter((word) => !word.startsWith('--'))
      if (!stages.has(expand(base).toLowerCase())) images.add(expand(base))
      if (stage) stages.add(stage.toLowerCase())
      isGlobal = false
    } else if (instruction === 'ADD' && !line.includes('--checksum=') && (REMOTE_SOURCE.test(line) || /\$/.test(line)))
      isComplete = false
    const flags = words.slice(
      0,
      Math.max(
        0,
        words.findIndex((word) => !word.startsWith('--')),
      ),
    )
    sources.push(...flags.flatMap((flag) => /^--(?:mount=(?:.*,)?)?from=["']?([^,"']+)/.exec(flag)?.[1] ?? []))
  }
  for (const source of sources) if (!/^\d+$/.test(source) && !stages.has(source.toLowerCase())) images.add(source)
  const known = [...images].filter((image) => image !== '' && !image.includes('$'))
  return { images: known, isComplete: isComplete && known.length === images.size }
}

/** Returns the paths and patterns that COPY, ADD and bind mounts read from the build context. One with a variable is ".". */
export function contextSourcesOf(text: string): string[] {
  const sources = [...instructionsOf(text)].flatMap((line) => {
    const [keyword = '', ...words] = line.split(/\s+/)
    if (/^RUN$/i.test(keyword))
      return words
        .filter((word) => word.startsWith('--mount=') && !/[=,](from=|type=(?!bind))/.test(word))
        .map((word) => /[=,](?:source|src)=([^,]*)/.exec(word)?.[1] ?? '.')
    if (!/^(COPY|ADD)$/i.test(keyword) || words.some((word) => word.startsWith('--from='))) return []
    const paths = words.filter((word) => !word.startsWith('--')).join(' ')
    return paths.match(/"[^"]*"|[^\s[\],]+/g)?.slice(0, -1) ?? []
  })
  return sources.map((source) => (source.includes('$') ? '.' : source.replace(/["']/g, '')))
}

/** The instructions, each as one line, without comments and here-documents. */
export function* instructionsOf(text: string): Iterable<string> {
  let instruction = ''
  const delimiters: string[] = []
  for (const line of text.split(/\r?\n/)) {
    if (delimiters.length > 0) {
      if (line.trim() === delimiters[0]) delimiters.shift()
    } else if (!/^\s*(#|$)/.test(line)) {
      instruction += line.trimEnd()
      if (instruction.endsWith('\\')) {
        instruction = instruction.slice(0, -1)
        continue
      }
      if (/^\s*(RUN|COPY|ADD)\s/i.test(instruction))
        delimiters.push(...[...instruction.matchAll(HEREDOC)].map((match) => match[2]!))
      yield instruction.trim()
      instruction = ''
    }
  }
  // What looked like a here-document was none, and has hidden instructions.
  if (delimiters.length > 0) yield 'FROM'
}
