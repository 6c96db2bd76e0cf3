// Users, their permissions and their quotas, and the rules for topics.
import type { JSX } from "preact";
import { Page, Tabs } from "../../ui/layout";
import { Empty } from "../../ui/states";
import { Acls } from "./acls";
import { Quotas } from "./quotas";
import { Rules } from "./rules";
import { Users } from "./users";

export function Security({ path: [tab = "users"] }: { path: string[] }): JSX.Element {
  const View = new Map([["users", Users], ["acls", Acls], ["quotas", Quotas], ["rules", Rules]]).get(tab);
  return (
    <Page title="Security">
      <Tabs base={["security"]} tabs={{ users: "Users", acls: "ACLs", quotas: "Quotas", rules: "Topic rules" }} />
      {View ? <View /> : <Empty title="The console has no page at this address">Choose a tab above.</Empty>}
    </Page>
  );
}
