// The operator's rules for topics, and the existing topics that violate them.
import type { JSX } from "preact";
import { useRead } from "../../api";
import { count } from "../../format";
import { Card } from "../../ui/layout";
import { Loaded } from "../../ui/states";
import { Table } from "../../ui/table";

export function Rules(): JSX.Element {
  const list = useRead("rules.list", {}, 15_000);
  return (
    <Loaded of={list}>
      {({ rules, violations, unchecked_topics }) => (
        <>
          <Table
            name="rules"
            rows={rules}
            empty="A rule limits the partitions, replicas or configs of some topics, or protects them from deletion. Add one with `headwater rule set`."
            columns={[
              { title: "Topics", value: (it) => it.topics },
              { title: "Name", value: (it) => it.name },
              { title: "Allowed", value: (it) => it.allowed },
              { title: "Source", value: (it) => it.source },
            ]}
          />
          {violations.length > 0 && (
            <Card title="Existing topics that violate a rule">
              <Table
                name="violations"
                rows={violations}
                empty=""
                columns={[
                  { title: "Topic", value: (it) => it.topic, cell: (it) => <span class="long-name">{it.topic}</span> },
                  { title: "Value", value: (it) => it.value },
                  { title: "Rule", value: (it) => it.rule },
                ]}
              />
            </Card>
          )}
          {unchecked_topics > 0 && <p class="muted">Topics whose configs could not be read: {count(unchecked_topics)}</p>}
        </>
      )}
    </Loaded>
  );
}
