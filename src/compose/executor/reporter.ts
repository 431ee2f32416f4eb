/** Where the executor reports what it does. */
export interface Reporter {
  /** `resource` is a kind and a name: "Container web-1". */
  report(resource: string, state: string): void
  warn(text: string): void
}
