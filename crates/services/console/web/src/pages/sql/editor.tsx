// The editor of statements. It leaves Tab to the browser, so the keyboard can always move on.
import { type Completion, autocompletion, closeBrackets, completeFromList, ifNotIn } from "@codemirror/autocomplete";
import { defaultKeymap, history, historyKeymap } from "@codemirror/commands";
import { SQLDialect } from "@codemirror/lang-sql";
import { HighlightStyle, syntaxHighlighting } from "@codemirror/language";
import { Compartment, type Extension } from "@codemirror/state";
import { EditorView, keymap, lineNumbers, placeholder } from "@codemirror/view";
import { tags } from "@lezer/highlight";
import type { JSX, RefObject } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import type { SqlSource, SqlWords } from "../../types";

/** The things that the page does to the editor. */
export interface Handle {
  /** Adds a statement at the end, and selects it. */
  insert: (statement: string) => void;
  show: (line: number, column: number) => void;
}

/** The text that would run: the selection, or else all. The place of its first character counts from 1. */
export interface Chosen {
  text: string;
  line: number;
  column: number;
  isSelection: boolean;
}

export interface EditorProps {
  initial: string;
  handle: RefObject<Handle | null>;
  words?: SqlWords;
  sources?: SqlSource[];
  changed: (all: string, chosen: Chosen) => void;
  run: () => void;
}

const COLOURS = HighlightStyle.define([
  { tag: [tags.keyword, tags.null, tags.bool], color: "var(--violet)" },
  { tag: tags.string, color: "var(--good)" },
  { tag: tags.number, color: "var(--warn)" },
  { tag: tags.standard(tags.name), color: "var(--accent)" },
  { tag: tags.comment, color: "var(--muted)" },
]);

function language({ keywords, functions }: SqlWords, sources: SqlSource[]): Extension {
  const lower = (words: string[]): string => words.join(" ").toLowerCase();
  const dialect = SQLDialect.define({ keywords: lower(keywords), builtin: lower(functions), identifierQuotes: '`"' });
  const columns = new Map(sources.flatMap((it) => it.columns).map((it) => [it.name, it.kind]));
  const words: Completion[] = [
    ...sources.map((it) => ({ label: it.quoted, detail: it.is_table ? "table" : "stream", boost: 2 })),
    ...[...columns].map(([label, kind]) => ({ label, detail: kind.toLowerCase(), boost: 1 })),
    ...keywords.map((label) => ({ label })),
    ...functions.map((label) => ({ label, detail: "function", boost: -1 })),
  ];
  const complete = ifNotIn(["String", "LineComment", "BlockComment"], completeFromList(words));
  return [dialect.language, autocompletion({ override: [complete], icons: false })];
}

function chosen({ state }: EditorView): Chosen {
  const { from, to, empty } = state.selection.main;
  if (empty) return { text: state.doc.toString(), line: 1, column: 1, isSelection: false };
  const line = state.doc.lineAt(from);
  return { text: state.sliceDoc(from, to), line: line.number, column: [...state.sliceDoc(line.from, from)].length + 1, isSelection: true };
}

function handleOf(view: EditorView): Handle {
  return {
    insert(statement) {
      const end = view.state.doc.length;
      const gap = end ? "\n" : "";
      const selection = { anchor: end + (end ? gap.length : statement.length), head: end + gap.length + statement.length };
      view.dispatch({ changes: { from: end, insert: gap + statement }, selection, scrollIntoView: true });
      view.focus();
    },
    show(number, column) {
      const line = view.state.doc.line(Math.min(Math.max(number, 1), view.state.doc.lines));
      // The server counts characters, and the editor counts UTF-16 units.
      const anchor = line.from + [...line.text].slice(0, Math.max(column - 1, 0)).join("").length;
      view.dispatch({ selection: { anchor }, scrollIntoView: true });
      view.focus();
    },
  };
}

export function Editor(props: EditorProps): JSX.Element {
  const parent = useRef<HTMLDivElement>(null);
  const view = useRef<EditorView>(null);
  const known = useRef(new Compartment()).current;
  const latest = useRef(props);
  latest.current = props;
  useLayoutEffect(() => {
    const extensions = [
      keymap.of([...["Ctrl-Enter", "Mod-Enter"].map((key) => ({ key, run: () => (latest.current.run(), true) })), ...defaultKeymap, ...historyKeymap]),
      [history(), lineNumbers(), closeBrackets(), syntaxHighlighting(COLOURS), EditorView.lineWrapping, known.of([])],
      placeholder("SHOW STREAMS;"),
      EditorView.contentAttributes.of({ "aria-label": "Statements", tabindex: "0" }),
      EditorView.updateListener.of((it) => (it.docChanged || it.selectionSet) && latest.current.changed(it.state.doc.toString(), chosen(it.view))),
    ];
    const editor = (view.current = new EditorView({ doc: props.initial, extensions, parent: parent.current ?? undefined }));
    props.handle.current = handleOf(editor);
    return () => editor.destroy();
  }, []);
  // A new language would close the list of completions, so an equal catalogue must not cause one.
  useLayoutEffect(() => {
    view.current?.dispatch({ effects: known.reconfigure(language(props.words ?? { keywords: [], functions: [] }, props.sources ?? [])) });
  }, [JSON.stringify([props.words, props.sources])]);
  return <div class="editor" ref={parent} />;
}
