"""A page that waits for an approval."""

from fabric_fl.workspace.approval_text import ApprovalDigests, Statement
from fabric_fl.workspace.approvals import ApprovalRequest, Approvals
from fabric_fl.workspace.folder import Workspace

STATEMENT = Statement(
    title="May Clinique Est take part in “heart”?",
    about="St Mary asks. Uniklinik takes part. 206 records of export.csv are prepared.",
    plan=("All 3 trainers take part in each round.",),
    match=("Your column Alter is age.",),
    stays=("All your records. None of them is sent.",),
    leaves=("In each round: sums over our records.",),
    known=("The result, from the records of all organisations.",),
    learn=(("Several members", "Any two of these together can read what the third one sends."),),
    earlier=("No earlier question used your records.",),
    records=206,
)


def ask(desk: Workspace, task: str = "heart", by: str = "Max", table: str = "c" * 64) -> ApprovalRequest:
    return Approvals(desk).create_request(task, STATEMENT, ApprovalDigests("a" * 64, "b" * 64, table), by)
