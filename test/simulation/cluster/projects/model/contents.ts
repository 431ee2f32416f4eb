/** The text of a file, or null if there is no such file. */
export type Text = string | null

type Filter = (path: string) => boolean

const everywhere: Filter = () => true
const MISSING: readonly Text[] = [null]
const SHORT_TEXT_LENGTH = 200

/** Shortens a file's text for comparisons and messages. An empty file counts as none, since mount points are such files. */
export const summarize = (text: Text | Buffer): Text =>
  text && text.length > SHORT_TEXT_LENGTH
    ? `${text.slice(0, text.indexOf('\n'))} (${text.length} bytes)`
    : text?.toString().trim() || null

/** The files that a user expects, by path. A file has several possible texts if a command has left its result open. Immutable. */
export class Contents {
  static readonly EMPTY = new Contents(new Map())

  private constructor(private readonly files: ReadonlyMap<string, readonly Text[]>) {}

  static of(files: Iterable<readonly [path: string, text: Text]>): Contents {
    return new Contents(new Map([...files].map(([path, text]) => [path, [summarize(text)]])))
  }

  /** Allows whatever one of them does. */
  static anyOf([first = Contents.EMPTY, ...others]: readonly Contents[]): Contents {
    return others.reduce((all, other) => all.or(other), first)
  }

  texts(path: string): readonly Text[] {
    return this.files.get(path) ?? MISSING
  }

  /** The files that may exist. */
  paths(where = everywhere): string[] {
    return [...this.files.keys()].filter((path) => where(path) && this.texts(path).some((text) => text !== null))
  }

  /** Replaces the files that pass the filter with those of `other`. */
  with(other: Contents, where: Filter): Contents {
    return this.merge(other, where, (path) => other.texts(path))
  }

  /** Also allows the files of `other` that pass the filter. */
  or(other: Contents, where = everywhere): Contents {
    return this.merge(other, where, (path) => [...new Set([...this.texts(path), ...other.texts(path)])])
  }

  /** The files that pass the filter, as they are in the directory `to` in place of `from`. */
  moved(from: string, to: string, where: Filter): Contents {
    const files = [...this.files].filter(([path]) => where(path))
    return new Contents(new Map(files.map(([path, texts]) => [to + path.slice(from.length), texts])))
  }

  private merge(other: Contents, where: Filter, textsOf: (path: string) => readonly Text[]): Contents {
    const files = new Map(this.files)
    for (const path of [...this.files.keys(), ...other.files.keys()]) if (where(path)) files.set(path, textsOf(path))
    return new Contents(files)
  }
}
